"""Builds the libFuzzer program for the FHIR parsers and writes its first inputs.

Each instrumented module is compiled on its own against the interfaces of an existing debug build,
and replaces that build's objects in the link. The debug build is not changed.
"""

import itertools
import json
import shlex
import subprocess
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "Cluster"))
from lib import prescriptions

INSTRUMENTED = ("JSON", "XMLReading", "FHIRCore", "FHIRPath", "FHIRValidation",
                "SNOMED", "AccessModel", "FHIRSearch", "NHSRecords")
HARNESS = (
    "Tests/Fuzz/FHIR/LibFuzzerEntry.swift",
    "Tests/Unit/FHIRPathTests/Fuzzing/FHIRPathFuzzer.swift",
    "Tests/Unit/FHIRPathTests/Fuzzing/ViewFuzzer.swift",
    "Tests/Unit/FHIRValidationTests/FuzzValidator.swift",
    "Tests/Unit/FHIRXMLTests/FuzzFHIRXML.swift",
    "Tests/Unit/FHIRXMLTests/Support.swift",
    "Tests/Unit/FHIRPatchTests/FuzzPatch.swift",
    "Tests/Unit/XMLReadingTests/FuzzXMLReader.swift",
    "Tests/Unit/FHIRServerTests/FuzzSearch.swift",
    "Tests/Unit/AccessTests/SMARTFuzz.swift",
    "Tests/Unit/FHIRServerTests/FuzzNHS.swift",
    "Tests/Unit/FHIRServerTests/FuzzSCR.swift",
    "Tests/Unit/FHIRServerTests/FuzzEPS.swift",
    "Tests/Unit/SNOMEDTests/Languages/FuzzLanguages.swift",
)

PATIENT = ('{"resourceType":"Patient","id":"a","active":true,"birthDate":"1984-01",'
           '"name":[{"given":["Ada",null],"_given":[null,{"id":"g"}]}],'
           '"extension":[{"url":"urn:e","valueDecimal":1.50}]}')
NARRATIVE = ('<text><status value="generated"/>'
             '<div xmlns="http://www.w3.org/1999/xhtml"><b>A</b> &amp; b</div></text>')
SUMMARY_SEEDS = [
    ('{"resourceType":"Bundle","type":"document","identifier":{"system":"s","value":"1"},"timestamp":"2025","entry":['
     '{"resource":{"resourceType":"Composition","status":"final","date":"2025","subject":{"reference":"Patient/p"},'
     '"identifier":{"system":"s","value":"AAAAAAAA-0000-4000-8000-000000000001"},"relatesTo":[{"code":"appends"}],'
     '"type":{"coding":[{"system":"http://snomed.info/sct","code":"196981000000101"}]}}},{"resource":{"resourceType":'
     '"Patient","id":"p","identifier":[{"system":"https://fhir.nhs.uk/Id/nhs-number","value":"9990000018"}]}}]}'),
    ('{"resourceType":"Parameters","parameter":[{"name":"setPermissions","part":[{"name":"nhsNumber","valueString":'
     '"9990000018"},{"name":"permissionCode","valueCoding":{"code":"No",'
     '"system":"https://fhir.nhs.uk/CodeSystem/SCR-ACSPermission"}}]}]}'),
    '{"resourceType":"AuditEvent","recorded":"2025","subtype":[{"code":"5"}],"agent":[{"who":{"identifier":{}}}]}',
    '{"patient":"https://fhir.nhs.uk/Id/nhs-number|9990000018","_count":"1"}']
RX = prescriptions.Prescription("24F5DA-A83008-7EFE6Z", "9990000018", nominated="FA001", repeats=1)
PRESCRIPTION_SEEDS = [json.dumps([RX.order(), RX.release("FA001"), *more], separators=(",", ":")) for more in (
    [RX.cancel(), RX.give_back("FA001")], [RX.dispense("FA001"), RX.claim("FA001")])]
# The position of a target is the first byte of its inputs.
SEEDS = {
    "path": ["\0name.where(given.exists()).given.first() & 'x'", "\0@2024-02-29 + 1 year",
             "\0(4.5 'mg').toQuantity('g')", "\1abcdef", "\2abcdefghijklmnop"],
    "validator": [PATIENT, '{"resourceType":"Bundle","type":"collection","entry":[{"resource":'
                  + PATIENT + "}]}"],
    "xml": [PATIENT, '<Patient xmlns="http://hl7.org/fhir"><id value="a"/>' + NARRATIVE
            + '<name id="n"><given value="Ada"/></name><multipleBirthInteger value="2"/></Patient>'],
    "patch": ['[[{"op":"move","from":"/name/0","path":"/name/-"},'
              '{"op":"test","path":"/active","value":true}],' + PATIENT + "]",
              '[{"resourceType":"Parameters","parameter":[{"name":"operation","part":['
              '{"name":"type","valueCode":"replace"},{"name":"path","valueString":"Patient.active"},'
              '{"name":"value","valueBoolean":false}]}]},' + PATIENT + "]"],
    "reader": ['<?xml version="1.0"?><a xmlns:p="urn:p" p:b="&#65;"><!--c--><p:d/><![CDATA[e]]></a>'],
    "search": [
        "Patient?name:contains=a&birthdate=ge1951-02&_sort=-family",
        "Patient?identifier:of-type=urn:k|MR|1&_revinclude=Observation:subject",
        "Patient?_has:Observation:subject:code=urn:lab|K,BP&gender:not=male",
        'Patient?_content=(ada OR "ben") NOT cy',
        "Observation?value-quantity=ap4.1|http://unitsofmeasure.org|mmol/L",
        "Observation?component-code-value-quantity=sys$gt1e2",
        "Observation?subject:Patient.organization.name=beck&_include:iterate=*",
        "Observation?date=lt2024-06-01T10:00:00+01:00&_lastUpdated=gt2024",
        "http://h/fhir/Media/m/_history/1/%24content?sha256=" + "ab" * 32,
        "RiskAssessment?probability=0.10",
        "Location?near=53.8|-1.55|10|km",
        "Questionnaire?url:below=http://q.example/forms",
    ],
    "scopes": ["patient/Observation.rs?category=urn:c|lab&status=final openid", "system/*.read spine/expunge",
               "spine/pds.worker spine/nrl.producer:Y05868?type=1,2"],
    "nhs": [f"[{body},{PATIENT}]" for body in (
        ('{"patches":[{"op":"add","path":"/name/-","value":{"use":"usual","family":"Ash","period":{"start":"2020-01-01"}}},'
         '{"op":"test","path":"/name/0/id","value":"1"},{"op":"remove","path":"/name/0"}]}'),
        '{"family":"Sm*","given":"Ada","birthdate":"ge1984-01-01","_history":"true","address-postalcode":"LS1*"}',
        '{"name":[{"use":"usual","family":"Ash"}],"gender":"male","birthDate":"1990-05-06","address":[],"extension":[]}',
        '{"subject:identifier":"https://fhir.nhs.uk/Id/nhs-number|9990000018"}',
        '{"resourceType":"DocumentReference","status":"current","content":[{"attachment":{"url":"ssp://a"}}]}')] + SUMMARY_SEEDS + PRESCRIPTION_SEEDS,
    "views": [f'[{{"resource":"Patient",{view}}},{PATIENT}]' for view in (
        ('"constant":[{"name":"c","valueString":"=1"}],"where":[{"path":"active"}],"select":[{"column":['
         '{"name":"a","path":"getResourceKey()"},{"name":"b","path":"birthDate.highBoundary(6)","type":"date"},'
         '{"name":"c","path":"%c"},{"name":"d","path":"link.other.getReferenceKey(Patient)","collection":true}]}]'),
        ('"select":[{"forEachOrNull":"name","column":[{"name":"i","path":"%rowIndex"}],"unionAll":['
         '{"forEach":"given","column":[{"name":"g","path":"$this"}]},{"column":[{"name":"g","path":"given.join()"}]}]}]'),
        '"select":[{"repeat":["extension"],"column":[{"name":"v","path":"value.ofType(decimal).lowBoundary()"}]}]')],
    "snomed": ["<< 1002000 |a| : [1..*] { 1018000 = (<< 1007000 MINUS 1010000), * >= #1.5 } OR R * = *",
               '^ [targetComponentId] * {{ M effectiveTime > "20010101" }} {{ term = ("a" wild:"*s") }}',
               "!!> (> LAB#12-3 /* a */ . *) {{ C active = 1 }} {{ dialect = en-gb (prefer) }} {{ + HISTORY-MIN }}",
               '=== 1002000 + 1005000 : 1018000 = (1008000 : 1021000 = 1012000) { 1022000 = #2, 1024000 = "a" }'],
}


def write_seeds(corpus: Path, seeds: dict[str, list[str]] = SEEDS) -> None:
    for selector, (target, inputs) in enumerate(seeds.items()):
        for number, text in enumerate(inputs):
            (corpus / f"seed-{target}-{number}").write_bytes(bytes([selector]) + text.encode())


def is_current(product: Path, inputs: Iterable[Path]) -> bool:
    return product.exists() and all(p.stat().st_mtime < product.stat().st_mtime for p in inputs)


def build(debug: Path, fuzzer: Path, modules: Sequence[str] = INSTRUMENTED, harness: Sequence[str] = HARNESS,
          program: str = "spined") -> None:
    description = json.loads((debug / "description.json").read_text())
    commands = {c["moduleName"]: c for c in description["swiftCommands"].values()}
    # The last module depends on every C module that the others need.
    imports = [word for flag, value in itertools.pairwise(commands[modules[-1]]["otherArguments"])
               if flag in ("-Xcc", "-package-name", "-module-cache-path") for word in (flag, value)]
    compiler = ["swiftc", "-sanitize=fuzzer", "-parse-as-library", "-wmo", "-Onone",
                "-gline-tables-only", "-swift-version", "6", "-I", str(debug / "Modules"), *imports]

    instrumented = []
    for module in modules:
        product = fuzzer.with_name(f"{module}.o")
        instrumented.append(product)
        # SwiftPM rewrites a module's objects when its sources or the interfaces it uses change.
        if not is_current(product, map(Path, commands[module]["objects"])):
            print(f"Instrumenting {module}", flush=True)
            subprocess.run([*compiler, "-c", "-enable-testing", "-module-name", module,
                            *commands[module]["sources"], "-o", str(product)], check=True)

    link_list = debug / f"{program}.product" / "Objects.LinkFileList"
    replaced = {f"{module}.build" for module in (*modules, program)}
    objects = [path for path in map(Path, shlex.split(link_list.read_text()))
               if replaced.isdisjoint(path.parts)]
    sources = [ROOT / path for path in harness]
    if is_current(fuzzer, [*sources, *instrumented, *objects]):
        return
    print("Building the fuzzer", flush=True)
    # From an archive the linker takes only the objects that are needed.
    archive = fuzzer.with_name("dependencies.a")
    archive.unlink(missing_ok=True)
    subprocess.run(["ar", "qcsT", str(archive), *map(str, objects)], check=True)
    subprocess.run([*compiler, "-module-name", "FHIRFuzzer", *map(str, sources + instrumented),
                    "-Xlinker", str(archive), "-lrocksdb", "-lz", "-lzstd", "-lstdc++", "-o", str(fuzzer)], check=True)
