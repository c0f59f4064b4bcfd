"""SQL on FHIR: views, `$sql-run`, `$sql-export` and `spinectl fhir view` (docs/reference/fhir-views.md)."""

import base64
import hmac
import http.client
import itertools
import json
import random
import secrets
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from FHIR.views import JSON, columns, ids, parameter, parameters, refuses, rows, run, view
from Harness.checks import check
from Harness.cluster import BASES, Cluster
from lib import processes
from lib.fhir import Answer, Server
from lib.spinectl import Spinectl

PUBLISHED = Path(__file__).resolve().parents[4] / "shared" / "fhir" / "sql-on-fhir"
ANY, ASYNC = {"Accept": "*/*"}, {"Prefer": "respond-async"}
ADA = {"resourceType": "Patient", "id": "ada", "active": True, "birthDate": "1984-02", "_gender": {"id": "g"},
       "name": [{"family": "Ash", "given": ["Ada", "Ann"], "period": {"start": "2001", "end": "2004-02"}}, {"family": "Oak"}],
       "contained": [{"resourceType": "Practitioner", "id": "gp", "gender": "other"}],
       "generalPractitioner": [{"reference": "#gp"}], "managingOrganization": {"reference": "Organization/o/_history/2"}}


@pytest.fixture(scope="module")
def plain(single: Cluster) -> Iterator[Server]:
    with closing(Server(single.nodes[0].fhir)) as server:
        yield server


def store(server: Server, *resources: JSON) -> None:
    entries = [{"resource": each, "request": {"method": "PUT", "url": f"{each['resourceType']}/{each['id']}"}} for each in resources]
    answer = server.post("", {"resourceType": "Bundle", "type": "transaction", "entry": entries})
    assert answer.status == 200, answer


def below_base(url: str) -> str:
    return url.split("/", 4)[4]


def unordered(table: list[JSON]) -> list[str]:
    return sorted(json.dumps(row, sort_keys=True) for row in table)


@pytest.mark.skipif(not PUBLISHED.is_dir(), reason="provide ../shared/fhir/sql-on-fhir (CONTRIBUTING.md)")
def test_the_tests_of_the_specification_pass(plain: Server) -> None:
    count = 0
    for file in sorted(PUBLISHED.glob("*.json")):
        suite = json.loads(file.read_text())
        for case in suite["tests"]:
            with check(f"{file.name}: {case['title']}"):
                answer, count = run(plain, case["view"], *suite["resources"]), count + 1
                if case.get("expectError"):
                    assert answer.status == 422, answer
                    continue
                assert unordered(rows(answer)) == unordered(case["expect"])
                assert all(list(row) == case.get("expectColumns", list(row)) for row in rows(answer))
    print(f"{count} tests of the specification pass")
    assert count >= 99


def test_the_functions_and_constants_of_a_view(plain: Server) -> None:
    constants = [{"name": "born", "valueDate": "1984-02"}, {"name": "half", "valueDecimal": 0.5}, {"name": "loinc", "valueUri": "urn:own"},
                 {"name": "big", "valueInteger64": "9000000000"}, {"name": "noon", "valueTime": "12:00:00"}]
    for path, expected in {
        "getResourceKey()": "ada", "contained.getResourceKey()": None, "generalPractitioner.getReferenceKey()": None,
        "managingOrganization.getReferenceKey(Organization)": "o", "managingOrganization.getReferenceKey('Patient')": None,
        "generalPractitioner.resolve().gender": "other", "gender": None, "telecom.value.join(',')": None,
        "telecom.value.join(',') & ''": "", "name.given.join()": "AdaAnn",
        "birthDate = %born": True, "%half * 3": 1.5, "%loinc": "urn:own", "%big + 1": 9000000001, "%noon < @T13:00:00": True,
        "birthDate.highBoundary()": "1984-02-29", "birthDate.lowBoundary(4)": "1984", "birthDate.lowBoundary(5)": None,
        "name[0].period.lowBoundary()": "2001-01-01T00:00:00.000+14:00", "name[0].period.highBoundary(8)": "2004-02-29",
        "@2014-01-01T08:05:03.5+01:00.highBoundary()": "2014-01-01T08:05:03.599+01:00", "@T10.highBoundary(6)": "10:59:59",
        "@2014-01-01T08:05:03.1234Z.highBoundary()": "2014-01-01T08:05:03.1234Z",
        "1.587.lowBoundary(2)": 1.58, "(-1.587).lowBoundary(2)": -1.59, "120.highBoundary()": 120.5, "1.5.lowBoundary(-1)": None,
        "(1.5 'cm').highBoundary().value": 1.55, "now() > @2020-01-01T00:00:00Z": True,
    }.items():
        assert rows(run(plain, view("Patient", columns(c=path), constant=constants), ADA)) == [{"c": expected}], path
    for reference, expected in {f"http://{plain.host}:{plain.port}/fhir/Organization/o": "o", "https://other.example/fhir/Organization/o": None,
                                "Organization?name=o": None, "Nonsense/o": None}.items():
        managed = ADA | {"managingOrganization": {"reference": reference}}
        assert rows(run(plain, view("Patient", columns(c="managingOrganization.getReferenceKey()")), managed)) == [{"c": expected}], reference
    with check("other expressions do not have the functions"):
        refuses(plain.request("PATCH", "Patient/none", parameters(operation=[
            {"name": "type", "valueCode": "delete"}, parameter("path", "Patient.birthDate.lowBoundary()")])), 400, "unknown function")


def test_a_wrong_view_is_refused_with_its_place(plain: Server) -> None:
    def column(**members: object) -> JSON:
        return view("Patient", {"column": [{"name": "c", "path": "id"} | members]})

    nested = columns(c="id")
    for _ in range(16):
        nested = {"select": [nested]}
    wide = [{"forEach": f"'{'x' * 200}'.toChars()", **columns(**{name: "$this"})} for name in "abc"]
    for saying, wrong in {
        "resource: is not a resource type": view("DomainResource"), "fhirVersion: must include": view(fhirVersion=["5.0.0"]),
        "name: must start with a letter": view(name="_x"), "status: must be": view(status="good"), "select: needs": view(select=[]),
        "modifierExtension: is not a supported": view(modifierExtension=[]), "where: must be an array": view(where="active"),
        "select[0].foreach: is not a supported": view("Patient", {"foreach": "name", **columns(c="id")}),
        "only one of forEach": view("Patient", {"forEach": "name", "repeat": ["name"], **columns(c="id")}),
        "repeat[0]: unknown variable": view("Patient", {"repeat": ["%x"], **columns(c="id")}),
        "the column c is defined twice": view("Patient", columns(c="id"), columns(c="id")),
        "Patient has no element 'nmae'": column(path="nmae"), "write deceased.ofType(boolean)": column(path="deceasedBoolean"),
        "type: is not a type": column(type="text"), "collection: must be": column(collection="yes"),
        "tag[0].value: is required": column(tag=[{"name": "ansi/type"}]), "unknown resource type": column(path="link.other.getReferenceKey(X)"),
        "valueDate: is not a valid": view(constant=[{"name": "d", "valueDate": "1984-13"}]),
        "%rowIndex is already defined": view(constant=[{"name": "rowIndex", "valueInteger": 1}]),
        "nests deeper than 16": view("Patient", nested), "may have 131072 bytes": view(description="x" * 131_072),
        "resource[0]: select[0].column[0].path: the column c has 2 values": column(path="name.family"),
        "state the column's type": column(path="name[0]"), "has the type integer": column(type="integer"),
        "resolve() cannot read": column(path="managingOrganization.resolve().id"), "needs a Reference": column(path="getReferenceKey()"),
        "may give 1000000 values": view("Patient", *wide), "more than 1000000 items": view("Patient", {"repeat": ["$this"], **columns(c="id")}),
    }.items():
        refuses(run(plain, wrong, ADA), 422, saying)
    assert "repeat[1]" in run(plain, view("Patient", {"repeat": ["name", "nmae"], **columns(c="family")}), ADA).headers["warning"]


def test_parameters_and_formats(plain: Server) -> None:
    table = view("Patient", columns(id="id", active="active", gender="gender"), {"column": [{"name": "given", "path": "name.given", "collection": True}]})
    line, row = b'ada,true,,"[""Ada"",""Ann""]"\n', {"id": "ada", "active": True, "gender": None, "given": ["Ada", "Ann"]}
    assert run(plain, table, ADA, _format="csv").body == b"id,active,gender,given\n" + line
    assert run(plain, table, ADA, header=False, headers={"Accept": "application/json;q=0.5, text/csv"}).body == line
    assert run(plain, table, ADA).headers["content-type"] == "application/x-ndjson"
    bundle = {"resourceType": "Bundle", "entry": [{"resource": ADA}, {"resource": {"resourceType": "Basic"}}, {"resource": ADA}]}
    for limit in range(5):
        assert rows(run(plain, table, ADA, bundle, _format="json", _limit=limit, headers={"Accept": "text/csv"})) == [row] * min(limit, 3)
    earlier = parameters(viewResource=table, resource=ADA)
    for path in ("ViewDefinition/$viewdefinition-run", "ViewDefinition/$run"):
        assert rows(plain.request("POST", f"{path}?_format=json", earlier, ANY)) == [row]
    for named, saying in (({"_format": "parquet"}, "only csv"), ({"_format": "fhir"}, "only csv"), ({"source": "s3://b"}, "'source' is not supported"),
                          ({"header": "no"}, "true or false"), ({"_limit": -1}, "_limit"), ({"_since": "soon"}, "_since"),
                          ({"subjectCanonical": "urn:v"}, "exactly one"), ({"patient": "Patient/nobody"}, "does not exist"),
                          ({"group": "Group/none"}, "Group/none"), ({"group": "Patient/ada"}, "such as Group/123"),
                          ({"resource": ADA, "patient": "Patient/ada"}, "cannot be used with resource"), ({"resource": {}}, "resource of FHIR R4")):
        refuses(run(plain, table, **named), 400, saying)
    refuses(run(plain, view("ValueSet"), patient="Patient/ada"), 400, "not part of a patient's record")
    refuses(run(plain, table, headers={"Accept": "application/fhir+json"}), 406, "Accept text/csv")
    refuses(plain.post("$sql-export", parameters(subject=[parameter("subjectResource", table)])), 400, "respond-async")
    twice = parameter("subject", [parameter("name", "t"), parameter("subjectResource", table)])
    refuses(plain.request("POST", "$sql-export", parameters(twice, twice), ASYNC), 400, "subject[1]: Each output needs a name")
    batch = {"resourceType": "Bundle", "type": "batch", "entry": [{"request": {"method": "POST", "url": "$sql-run"}, "resource": earlier}]}
    assert b"cannot be part of a Bundle" in plain.post("", batch).body


def test_each_parameter_of_the_specification_is_declared_or_refused(plain: Server) -> None:
    def issue(answer: Answer) -> tuple[int, str, str]:
        first = json.loads(answer.body)["issue"][0]
        return answer.status, first["code"], first.get("expression", [""])[0]

    def export(*listed: JSON, **named: object) -> Answer:
        return plain.request("POST", "$sql-export", parameters(*listed, **named), ASYNC)

    statement, shared = json.loads(plain.get("metadata").body), "_format header patient group _since removals"
    listed, definitions = {each["name"]: each for each in statement["rest"][0]["operation"]}, {f"#{each['id']}": each for each in statement["contained"]}
    for code, name, inputs in (("$sql-run", "SQLRun", "subjectCanonical subjectReference subjectResource resource _limit"),
                               ("$sql-export", "SQLExport", "subject clientTrackingId")):
        own = definitions[listed[code]["definition"]]
        assert own["base"] == f"http://hl7.org/fhir/uv/sql-on-fhir/OperationDefinition/{name}" and "ndjson, csv and json" in listed[code]["documentation"]
        assert [each["name"] for each in own["parameter"] if each["use"] == "in"] == f"{inputs} {shared}".split()
    inline = parameter("subjectResource", view(name="t"))
    subject = parameter("subject", [inline])
    for name, value, code in (("source", "s3://b", "not-supported"), ("context", view(), "invalid"), ("parameters", parameters(), "invalid"),
                              ("_format", "parquet", "not-supported")):
        assert issue(run(plain, view(), **{name: value})) == issue(export(subject, **{name: value})) == (400, code, name)
    groups = [parameter("group", f"Group/{name}") for name in "ab"]
    for answer, expected in (
            (export(subject, _limit=1), (400, "invalid", "_limit")), (export(subject, _format="fhir"), (400, "invalid", "_format")),
            (export(subject, resource=ADA), (400, "not-supported", "resource")), (export(subject, *groups), (400, "not-supported", "group")),
            (export(header=True), (400, "required", "subject")), (export(subject, subject), (400, "invalid", "subject")),
            (export(subject=[inline, parameter("parameters", parameters())]), (400, "invalid", "parameters")),
            (export(subject=[parameter("name", "t")]), (400, "invalid", "subject")),
            (export(subject=[parameter("subjectReference", "Library/none")]), (404, "not-found", "subject")),
            (export(subject=[parameter("subjectResource", view("Nonsense"))]), (422, "invalid", "subject")),
            (plain.get("$sql-export"), (400, "required", "")), (plain.get("$sql-run", **ANY), (400, "required", "subject")),
            (plain.get("$sql-run?subjectResource=x", **ANY), (400, "invalid", "subjectResource"))):
        assert issue(answer) == expected, answer


def test_a_result_with_a_comparator_is_never_left_out_in_silence(plain: Server) -> None:
    def result(text: str) -> JSON:
        limit = text.lstrip("<=>")
        quantity = {"value": int(limit), "system": "http://unitsofmeasure.org", "code": "mL/min"}
        return {"resourceType": "Observation", "status": text, "valueQuantity": quantity | ({"comparator": text.removesuffix(limit)} if limit != text else {})}

    def select(*conditions: str, among: str) -> Answer:
        table = view("Observation", columns(id="status"), where=[{"path": each} for each in conditions])
        return run(plain, table, *map(result, among.split()))

    low = "value.ofType(Quantity) < 30 'mL/min'"
    assert ids(select(low, among="12 45 <15 <30 >=30 >90")) == ["12", "<15", "<30"]
    assert ids(select("value != 20 'mL/min'", among="20 <15 >20")) == ["<15", ">20"]
    for path in (low, f"({low}).not()", "value.where($this < 30 'mL/min').exists()", "value = 20 'mL/min'", "value !~ 20 'mL/min'",
                 "value in (20 'mL/min' | 70 'mL/min')", "value * 2 < 200 'mL/min'", "value.toQuantity('L/min') < 1 'L/min'"):
        refuses(select(path, among="12 <60"), 422, "resource[1]: where[0].path: the result of")
    assert ids(select(low, "status != '<60'", among="12 <60")) == ["12"]
    for function in ("abs", "lowBoundary"):
        refuses(select(f"value.{function}().exists()", among="<60"), 422, "has a comparator")
    stated = "value.ofType(Quantity).select(iif(comparator.exists(), comparator.startsWith('<'), $this < 30 'mL/min'))"
    assert ids(select(stated, among="12 45 <60 >20")) == ["12", "<60"]


def test_an_extract_with_a_key_shows_no_printed_number(plain: Server) -> None:
    key, table = {"X-Pseudonym-Key": secrets.token_hex(32)}, view("Patient", columns(c="name.text"))
    for text in ("9000000009", "NHS 900 000 0009", "900-000-0009"):
        refuses(run(plain, table, ADA | {"id": "9000000009", "name": [{"text": text}]}, headers=key), 422, "would show an NHS number")
    assert rows(run(plain, table, ADA | {"id": "9000000009", "name": [{"text": "Ada"}]}, headers=key)) == [{"c": "Ada"}]


def test_a_value_must_have_the_type_of_its_column(plain: Server) -> None:
    def typed(kind: str, path: str, **more: object) -> JSON:
        return {"column": [{"name": "c", "type": kind, "path": path, **more}]}

    big = [{"name": "big", "valueInteger64": "9000000000"}]
    for kind, right, wrong in (
            ("integer", "2", "1.5"), ("integer", "-2", "%big"), ("integer64", "%big", "1.5"), ("positiveInt", "1", "0"), ("unsignedInt", "0", "-1"),
            ("decimal", "2", "'2'"), ("boolean", "active", "'true'"), ("date", "birthDate", "now()"), ("date", "'2024-02-29'", "name[0].family"),
            ("dateTime", "birthDate", "@2024-03-01T09:30"), ("instant", "now()", "birthDate"), ("time", "@T09:30:00", "birthDate"),
            ("id", "id", "managingOrganization.reference"), ("code", "'a b'", "' a'"), ("uri", "'urn:a'", "'a b'"), ("base64Binary", "'QQ=='", "id"),
            ("HumanName", "name[0]", "managingOrganization")):
        assert len(rows(run(plain, view("Patient", typed(kind, right), constant=big), ADA))) == 1
        for collection in (False, True):
            refuses(run(plain, view("Patient", typed(kind, wrong, collection=collection), constant=big), ADA), 422, f"has the type {kind},")
    for other in (typed("string", "id"), columns(c="id"), typed("date", "birthDate", collection=True)):
        refuses(run(plain, view("Patient", {"unionAll": [typed("date", "birthDate"), other]}), ADA), 422, "with the same type")


def test_text_that_would_start_a_formula_stays_text(plain: Server) -> None:
    texts = {"=1+1": "'=1+1", "+44 113": "'+44 113", "-x": "'-x", "@SUM(A1)": "'@SUM(A1)", "\t=1": "'\t=1", " =1": "' =1", "\uff1d1": "'\uff1d1",
             "'=1": "''=1", "'t Hart": "'t Hart", 'a,"b"\r\n=c': 'a,"b"\r\n=c', "a;=b": "a;=b"}
    patient, table = ADA | {"name": [{"family": text} for text in texts]}, view("Patient", {"forEach": "name", **columns(text="family", number="-1")})
    assert rows(run(plain, table, patient, _format="csv")) == [{"text": text, "number": "-1"} for text in texts.values()]
    assert [row["text"] for row in rows(run(plain, table, patient))] == list(texts)
    assert run(plain, view("Patient", columns(c="gender")), ADA, _format="csv").body == b'c\n""\n'


def test_random_views_agree_with_a_model(plain: Server, seed: int) -> None:
    def item(depth: int) -> JSON:
        return {"linkId": f"i{next(serials)}", "item": [item(depth - 1) for _ in range(chance.randrange(3) if depth else 0)]}

    def selection(depth: int) -> JSON:
        made = columns(**{f"c{next(serials)}": chance.choice(("linkId", "%rowIndex"))}) | chance.choice(
            ({}, {"forEach": "item"}, {"forEachOrNull": "item"}, {"repeat": ["item"]}))
        if depth and chance.random() < 0.6:
            made["select"] = [selection(depth - 1) for _ in range(chance.randint(1, 2))]
        if depth and chance.random() < 0.3:
            branch = selection(0)
            made["unionAll"] = [branch, {"forEach": "item", "select": [branch]}]
        return made

    def below(node: JSON) -> list[JSON]:
        return [each for child in node["item"] for each in (child, *below(child))]

    def null_row(part: JSON) -> JSON:
        inner = [null_row(each) for each in part.get("select", []) + part.get("unionAll", [])[:1]]
        return {each["name"]: 0 if each["path"] == "%rowIndex" else None for each in part.get("column", [])} | merged(inner)

    def merged(pieces: Any) -> JSON:
        return {name: value for piece in pieces for name, value in piece.items()}

    def model(part: JSON, node: JSON, index: int) -> list[JSON]:
        found = list(enumerate(below(node) if "repeat" in part else node["item"]))
        if not {"repeat", "forEach", "forEachOrNull"} & set(part):
            found = [(index, node)]
        table = [null_row(part)] if "forEachOrNull" in part and not found else []
        for number, each in found:
            factors = [[{column["name"]: number if column["path"] == "%rowIndex" else each["linkId"]}] for column in part.get("column", [])]
            factors += [model(inner, each, number) for inner in part.get("select", [])]
            if "unionAll" in part:
                factors.append([row for branch in part["unionAll"] for row in model(branch, each, number)])
            table += map(merged, itertools.product(*factors))
        return table

    chance, serials, total = random.Random(seed), itertools.count(), 0
    for _ in range(100):
        root, outer = {"resourceType": "QuestionnaireResponse", "item": [item(2), item(1)]}, {"forEach": "item", "select": [selection(2)]}
        expected = model(outer, root, 0)
        if len(expected) < 2_000:
            assert rows(run(plain, view("QuestionnaireResponse", outer), root)) == expected, (outer, root)
            total += len(expected)
    assert total > 100


def test_a_view_can_be_stored_in_a_library(plain: Server) -> None:
    def library(name: str, version: str, content: JSON, kind: str = "application/json") -> JSON:
        return {"resourceType": "Library", "id": name, "url": "urn:view,s", "version": version, "status": "active", "type": {"text": "view"},
                "content": [{"contentType": kind, "data": base64.b64encode(json.dumps(content).encode()).decode()}]}

    store(plain, library("one", "1", view("Library", columns(id="version"))), library("two", "2", view("Library")),
          library("sql", "3", {}, "application/sql"))
    assert ids(plain.get("$sql-run?subjectReference=Library/one&_format=csv", **ANY)) == ["1", "2", "3"]
    assert ids(plain.get("$sql-run?subjectCanonical=urn:view,s%7C2", **ANY)) == ["one", "sql", "two"]
    for query, status, saying in (("Canonical=urn:view,s", 400, "several"), ("Canonical=urn:none", 404, "no Library"), ("Canonical=", 404, "no Library"),
                                  ("Reference=Library/none", 404, "Library/none"), ("Reference=ViewDefinition/one", 404, "Library/ID"),
                                  ("Reference=Library/sql", 422, "does not run SQL")):
        refuses(plain.get(f"$sql-run?subject{query}", **ANY), status, saying)


@pytest.mark.parametrize("base", BASES)
def test_stored_resources_are_read_at_one_moment(clusters: Any, spinectl: Spinectl, folder: Path, base: str) -> None:
    def patient(number: int, *families: str) -> JSON:
        # Together they are larger than the part of a table that precedes its status.
        return {"resourceType": "Patient", "id": f"p{number:02}", "name": [{"family": each, "text": "x" * 100_000} for each in families]}

    def has_no_export() -> bool:
        return "fhir-export" not in cluster.ok("retention", "hold", "list", "--keyspace", base)

    cluster = clusters.serving().use_base(base)
    first, second, third = cluster.nodes
    server, everybody = Server(first.fhir), [f"p{number:02}" for number in range(30)]
    families = view("Patient", columns(id="id", family="name.family"), name="families")
    for start in range(0, 30, 10):
        store(server, *(patient(number, "Ash") for number in range(start, start + 10)))
    store(server, {"resourceType": "Group", "id": "g", "type": "person", "actual": True, "member": [{"entity": {"reference": "Patient/p03"}}]})
    with check("filters"):
        assert ids(run(server, families, patient="Patient/p07")) == ["p07"] and ids(run(server, families, group="Group/g")) == ["p03"]
        assert len(rows(run(server, families, _limit=12))) == 12 and rows(run(server, view("Device"), _format="json")) == []
        whole = run(server, families, _format="csv")
        assert ids(whole) == everybody and has_no_export()
    subjects = [parameter("subject", [parameter("subjectResource", each)]) for each in (families, view("Group"))]
    started = server.request("POST", "$sql-export", parameters(*subjects, _format="csv", clientTrackingId="monthly"), ASYNC)
    assert started.status == 202, started
    status = below_base(started.headers["content-location"])
    with check("a run that is in flight does not show later writes"), closing(http.client.HTTPConnection(server.host, server.port, 60)) as slow:
        wide = view("Patient", columns(id="id", family="name.family"), {"forEach": "'0123456789'.toChars()", **columns(text="%resource.name.text")})
        slow.request("POST", f"{server.path}/$sql-run", json.dumps(wide), {"Content-Type": "application/fhir+json"})
        response = slow.getresponse()
        store(server, patient(0, "Birch"), patient(29, "Birch", "Oak"), patient(30, "Birch"))
        assert server.request("DELETE", "Patient/p28").status in (200, 204)
        assert sorted((row["id"], row["family"]) for row in map(json.loads, response)) == [(each, "Ash") for each in everybody for _ in range(10)]
    assert ids(run(server, view(), _since=whole.headers["x-transaction-time"])) == ["p00", "p29", "p30"]
    cluster.kill([first])
    cluster.wait_serving([second, third])
    server = Server(second.fhir)
    with check("another member serves an export as of its kick-off"):
        redirect = server.get(status)
        assert redirect.status == 303, redirect
        result = json.loads(server.get(below_base(redirect.headers["location"])).body)["parameter"]
        assert {"name": "clientTrackingId", "valueString": "monthly"} in result and {"name": "status", "valueCode": "completed"} in result
        files = {each["part"][0]["valueString"]: below_base(each["part"][1]["valueUri"]) for each in result if each["name"] == "output"}
        assert unordered(rows(server.get(files["families"]))) == unordered(rows(whole)) and ids(server.get(files["view_2"])) == ["g"]
        assert server.request("DELETE", status).status == 202
        assert server.get(status).status == server.get(files["families"]).status == 404
    definition, table = folder / "families.json", folder / "families.csv"
    command = ("fhir", "view", definition, "--url", f"{first.fhir},{second.fhir}")
    with check("spinectl writes a table"):
        definition.write_text(json.dumps(view()))
        assert "transaction time" in spinectl.ok(*command, "--file", table).stderr
        written = table.read_text()
        assert sorted(written.split()) == ["id", *everybody[:28], "p29", "p30"]
        assert spinectl.ok(*command, "--patient", "p01", "--patient", "p01", "--format", "ndjson").stdout == '{"id":"p01"}\n'
        spinectl.fails("fhir", "view", "nonsense", "--url", second.fhir, saying="The built-in views are prescription_steps, prescriptions")
    with check("each member gives the same pseudonyms"):
        key, key_file, masked = secrets.token_hex(32), folder / "key", view("Patient", columns(id="getPseudonym()"))
        expected = sorted(hmac.new(bytes.fromhex(key), f"Patient/{each}".encode(), "sha256").hexdigest() for each in written.split()[1:])
        key_file.write_text(f"{key}\n")
        definition.write_text(json.dumps(masked))
        assert sorted(spinectl.ok(*command, "--no-header", "--pseudonym-key-file", key_file).stdout.split()) == expected
        with closing(Server(third.fhir)) as other:
            assert ids(run(other, masked, headers={"X-Pseudonym-Key": key})) == expected
        spinectl.fails(*command, saying="needs your key")
        spinectl.fails(*command, "--pseudonym-key-file", definition, saying="64 hexadecimal digits")
    with check("a late failure names its cause, and never looks like a whole table"):
        last = written.split()[-1]
        failing = view("Patient", columns(id=f"iif(id = '{last}', 1 | 2, id)"))
        definition.write_text(json.dumps(failing))
        spinectl.fails(*command, "--file", table, saying=f"incomplete: The view failed on Patient/{last}: select[0].column[0].path")
        assert table.read_text() == written and not list(folder.glob("*.partial"))
        with pytest.raises(OSError, match="IncompleteRead|Reset"):
            run(server, failing)
    with check("a run leaves no export behind, also if its client leaves"):
        with closing(http.client.HTTPConnection(server.host, server.port, 60)) as leaving:
            wide["where"] = [{"path": "name.count() = 1"}]
            leaving.request("POST", f"{server.path}/$sql-run", json.dumps(wide), {"Content-Type": "application/fhir+json"})
            with leaving.getresponse() as response:
                assert response.status == 200
        processes.wait_until("the end of the export", has_no_export, 60)


@pytest.mark.parametrize("base", BASES)
def test_a_view_warns_of_doubtful_records(clusters: Any, base: str) -> None:
    server, pair = Server(clusters.serving(nodes=1).use_base(base).nodes[0].fhir), "source-patient=Patient/a&target-patient=Patient/b"
    marked = view("Observation", columns(marks="meta.tag.where(system = 'urn:spine:recovery').code.join(' ')"))
    store(server, *({"resourceType": "Patient", "id": name} for name in "ab"))
    assert server.request("POST", f"Patient/$merge?{pair}").status == 200
    store(server, {"resourceType": "Observation", "id": "o", "status": "final", "code": {"text": "x"}, "subject": {"reference": "Patient/b"}})
    assert "warning" not in run(server, marked).headers and rows(run(server, marked)) == [{"marks": None}]
    assert server.request("POST", f"Patient/$unmerge?{pair}").status == 200
    assert "doubtful" in run(server, marked).headers["warning"] and "merge-" in rows(run(server, marked))[0]["marks"]
    for hiding in (view("Observation"), view("Observation", columns(tags="meta.tag.where(system = 'urn:ward').code.join(' ')"))):
        refused = run(server, hiding)
        assert refused.status == 422 and b"Observation/o may be out of date" in refused.body and b"urn:spine:recovery" in refused.body
    assert rows(run(server, view("Observation", where=[{"path": "meta.tag.where(system = 'urn:spine:recovery').empty()"}]))) == []


@pytest.mark.parametrize("base", BASES)
def test_spinectl_lists_the_removals_that_keep_a_table_right(clusters: Any, spinectl: Spinectl, folder: Path, base: str) -> None:
    def flag(name: str, patient: str, status: str = "active") -> JSON:
        return {"resourceType": "Flag", "id": name, "status": status, "code": {"text": name}, "subject": {"reference": f"Patient/{patient}"}}

    address, definition = clusters.serving(nodes=1).use_base(base).nodes[0].fhir, folder / "flags.json"
    server, command = Server(address), ("fhir", "view", definition, "--url", address, "--patient", "a")
    definition.write_text(json.dumps(view("Flag", columns(id="getResourceKey()", text="code.text"), where=[{"path": "status = 'active'"}])))
    store(server, *({"resourceType": "Patient", "id": name} for name in "ab"),
          *(flag(name, "a") for name in ("kept", "changed", "refiled", "ended", "deleted")), flag("foreign", "b"))
    first = spinectl.ok(*command)
    since = first.stderr.split()[-1]
    store(server, flag("changed", "a") | {"code": {"text": "new"}}, flag("refiled", "b"), flag("ended", "a", "inactive"), flag("foreign", "b", "inactive"))
    assert server.request("DELETE", "Flag/deleted").status in (200, 204)

    header, *changes = spinectl.ok(*command, "--since", since, "--removals").stdout.split()
    assert header == "id,text,_removed"
    assert sorted(changes) == [",,changed", ",,deleted", ",,ended", ",,refiled", "changed,new,"]
    table = [row for row in first.stdout.split() if f",,{row.split(',')[0]}" not in changes] + [row[:-1] for row in changes if row[0] != ","]
    assert sorted(table) == sorted(spinectl.ok(*command).stdout.split())
    assert spinectl.ok(*command, "--since", since).stdout.split() == ["id,text", "changed,new"]
    spinectl.fails(*command, "--removals", saying="_since")
