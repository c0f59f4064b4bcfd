"""The libFuzzer target for signatures, ODS's files, other servers' histories, Questionnaires, and terminology operations."""

import base64
import json
import runpy

from fuzz_fhir import PATIENT, ROOT, RX

INSTRUMENTED = ("JSON", "NHSRecords", "FHIRProfiles", "FHIRTools")
HARNESS = ("Tests/Fuzz/Documents/LibFuzzerEntry.swift",)

FORMS = runpy.run_path(str(ROOT / "Tests/Process/FHIR/questionnaire_cases.py"))
SIGNATURE = (
    '<Signature xmlns="http://www.w3.org/2000/09/xmldsig#"><SignedInfo>'
    '<CanonicalizationMethod Algorithm="http://www.w3.org/2001/10/xml-exc-c14n#"/>'
    '<SignatureMethod Algorithm="http://www.w3.org/2001/04/xmldsig-more#rsa-sha256"/><Reference><Transforms>'
    '<Transform Algorithm="http://www.w3.org/2001/10/xml-exc-c14n#"/></Transforms>'
    '<DigestMethod Algorithm="http://www.w3.org/2001/04/xmlenc#sha256"/><DigestValue>AAAA</DigestValue></Reference></SignedInfo>'
    "<SignatureValue>AAAA</SignatureValue><KeyInfo><X509Data><X509Certificate>AAAA</X509Certificate></X509Data></KeyInfo></Signature>")
PHARMACY = "FA001,A,Y1,QAA,1 ROAD,,,,,LS1 1AA,20100101,,A,1,P001,20100101,,0113,,,,0,,QAA,,,"
VERSION = {"resourceType": "Patient", "id": "a", "meta": {"versionId": "1", "lastUpdated": "2024-01-01T09:00:00.5+01:00"}}
DELETION = {"fullUrl": "http://old.example/fhir/Patient/a", "request": {"method": "DELETE", "url": "Patient/a/_history/2"},
            "response": {"etag": 'W/"2"', "lastModified": "2024-02-01T00:00:00Z"}}
GONE = {"request": {"method": "GET", "url": "Patient/a/_history/x"}, "response": {"status": "410", "outcome": {
    "issue": [{"details": {"text": "Deleted on Mon Jan 04 2027 13:04:38 GMT-0330 (NST)"}}]}}}
PARTIAL = VERSION | {"managingOrganization": {"reference": "Organization?identifier=a|b"},
                     "photo": [{"_data": {"extension": [{"url": "urn:spine:content", "valueString": "00"}]}}]}
LINES = f"{json.dumps(VERSION)}\r\n{PATIENT}\n"

DEFINITIONS = [
    {"resourceType": "CodeSystem", "url": "urn:s", "version": "1.0",
     "concept": [{"code": "a", "concept": [{"code": "b", "designation": [{"language": "cy", "value": "B"}]}]}]},
    {"resourceType": "ValueSet", "url": "urn:v", "expansion": {"contains": [{"system": "urn:s", "code": "a"}]},
     "compose": {"include": [{"system": "urn:s", "filter": [{"property": "code", "op": "regex", "value": "a|b"}]}],
                 "exclude": [{"system": "urn:s", "concept": [{"code": "a"}], "valueSet": ["urn:s?fhir_vs"]}]}},
    {"resourceType": "ConceptMap", "url": "urn:m",
     "group": [{"source": "urn:s", "target": "urn:s", "element": [{"code": "b", "target": [{"code": "a"}]}], "unmapped": {"mode": "provided"}}]},
]

# The position of a target is the first byte of its inputs.
SEEDS = {
    "signature": [SIGNATURE, json.dumps(RX.order())],
    "directory": [PHARMACY, '"' + PHARMACY.replace(",", '","') + '"\r\n', PHARMACY.replace(",", ";"), "name:contains=road&active=true&_count=5",
                  "eventType=pds-change-of-gp-1 AND registeredgpodscode=Y99999"],
    "history": [LINES, json.dumps({"resourceType": "Bundle", "type": "history", "entry": [DELETION, {"resource": VERSION}, GONE, {"resource": PARTIAL}]}, indent=1),
                json.dumps({"resourceType": "Binary", "contentType": "application/fhir+ndjson", "data": base64.b64encode(LINES.encode()).decode()})],
    "questionnaire": [json.dumps(FORMS["pair"]("urn:q:1", form, response)) for form, *cases in FORMS["RULES"] for response, _ in cases],
    "terminology": [json.dumps(request | {"tx-resource": DEFINITIONS, "displayLanguage": "cy,en;q=0.5"}) for request in (
        {"url": "urn:v", "filter": "b", "count": 2, "property": "*", "includeDesignations": True},
        {"url": "urn:s?fhir_vs=isa/a", "system-version": "urn:s|1.x", "coding": {"system": "urn:s", "code": "b", "display": "B"}},
        {"system": "urn:s", "code": "b"},
        {"system": "urn:s", "codeA": "a", "codeB": "b"},
    )],
}
