"""The NRL on one node without authentication, against the published descriptions and docs/reference/nrl.md."""

import pytest
from Harness.checks import check
from Harness.cluster import BASES
from lib.fhir import Server
from NHS import conformance, descriptions, nrl_writes
from NHS import people as p
from NHS import pointers as n
from NHS.clients import NRL, new_id
from NHS.pointers import SNOMED, about, pointer

AREA = "nrl"

# These run in this file, because together they must return every documented error (conformance.py).
TestWrites = nrl_writes.TestWrites


@pytest.fixture(scope="module", params=BASES)
def node(module_clusters, request):
    return module_clusters.serving(nodes=1, flags=["--nrl-base", request.param]).use_base(request.param).nodes[0]


@pytest.fixture
def ours(node):
    return NRL(node, "producer", n.OURS)


@pytest.fixture
def theirs(node):
    return NRL(node, "producer", n.THEIRS)


@pytest.fixture
def consumer(node):
    return NRL(node, "consumer", "RAE")


def test_searches_filter_count_and_link(ours, theirs, consumer):
    number = p.number()
    with check("searches by GET and POST filter one patient's pointers, newest first"):
        plan, chart = ours.add(pointer(number)), ours.add(pointer(number, n.NEWS2))
        foreign = theirs.add(pointer(number, custodian=n.THEIRS))
        ours.add(pointer(p.number()))
        for nrl, filters, expected in (
                (ours, {}, [chart, plan]), (theirs, {}, [foreign]), (consumer, {}, [foreign, chart, plan]),
                (ours, {"type": f"{SNOMED}|{n.NEWS2}"}, [chart]), (ours, {"category": f"{SNOMED}|{n.CARE_PLAN}"}, [plan]),
                (consumer, {"type": f"{SNOMED}|{n.CRISIS_PLAN}"}, [foreign, plan]),
                (consumer, {"type": f"{SNOMED}|{n.END_OF_LIFE_PLAN}"}, []),
                (consumer, {"category": f"{SNOMED}|{n.CARE_PLAN},{SNOMED}|{n.OBSERVATIONS}"}, [foreign, chart, plan]),
                (consumer, {"custodian:identifier": f"{p.ODS}|{n.OURS}", "type": f"{SNOMED}|{n.CRISIS_PLAN}"}, [plan])):
            for search in (nrl.search, nrl.search_by_post):
                assert search(about(number, **filters)).ids == expected, (nrl.api, filters)
        assert consumer.search(about(p.number())).ids == ours.search(about(p.number())).ids == []
        assert consumer.read(foreign).ok().json == theirs.read(foreign).ok().json
    with check("_summary=count returns the total without entries"):
        for search in (consumer.search, consumer.search_by_post):
            bundle = search(about(number, _summary="count")).ok().json
            assert bundle["total"] == 3 and "entry" not in bundle, bundle
    with check("a search has a self link with its parameters"):
        filters = {"custodian:identifier": f"{p.ODS}|{n.OURS}", "type": f"{SNOMED}|{n.CRISIS_PLAN}",
                   "category": f"{SNOMED}|{n.OBSERVATIONS},{SNOMED}|{n.CARE_PLAN}", "_summary": "count"}
        for nrl, parameters in ((ours, about(number)), (consumer, about(p.number())), (consumer, about(number, **filters))):
            url = f"{nrl.base}/DocumentReference?" + "&".join(f"{name}={value}" for name, value in parameters.items())
            for search in (nrl.search, nrl.search_by_post):
                assert search(parameters).ok().json.get("link") == [{"relation": "self", "url": url}]


def test_invalid_search_parameters_are_rejected(ours, consumer):
    """invalid search parameters are rejected"""
    consumer.search({}).error(400, "INVALID_PARAMETER")
    for search in (ours.search, ours.search_by_post, consumer.search_by_post):
        search({}).error(400, "BAD_REQUEST")
    consumer.search_by_post(b"{").error(400)
    consumer.search_by_post(bytes((256 << 10) + 1)).error(413)


def test_every_operation_checks_its_headers(ours, consumer):
    """every operation checks its headers, and mirrors X-Correlation-ID"""
    number = p.number()
    target = ours.add(pointer(number))
    for nrl in (consumer, ours):
        for call in n.operations(nrl, number, target).values():
            call({"X-Request-ID": None, "X-Correlation-ID": "c1"}).error(400, "BAD_REQUEST", "X-Request-ID")
            assert call({"X-Correlation-ID": "c2"}).status in (200, 201)


def test_other_document_references_are_invisible(ours, consumer, fhir):
    """other DocumentReferences are invisible and cannot be changed"""
    number = p.number()
    plain = fhir.put(pointer(number, id="Y05868-plain"))
    for response in (ours.read(plain), consumer.read(plain), ours.update(plain, pointer(number, id=plain)),
                     ours.create(pointer(number, replaces=[plain]))):
        response.error(404, "RESOURCE_NOT_FOUND")
    ours.delete(plain).ok()
    assert consumer.search(about(number)).ids == [] and fhir.versions(f"DocumentReference/{plain}") == 1


def test_the_consumer_api_changes_nothing(ours, consumer):
    """the consumer API changes nothing, and a malformed id is rejected"""
    number = p.number()
    target = ours.add(pointer(number))
    for method in ("DELETE", "PUT"):
        consumer.send("readDocumentReference", method, f"DocumentReference/{target}").error(400, "BAD_REQUEST")
    consumer.send("searchDocumentReference", "POST", "DocumentReference", pointer(number)).error(400, "BAD_REQUEST")
    assert consumer.search(about(number)).ids == [target]
    for call in (ours.read, ours.delete, consumer.read):
        call("Y05868-" + "a" * 64).error(400, "BAD_REQUEST")


def test_head_gets_405(ours, consumer):
    """HEAD gets 405"""
    number = p.number()
    target = ours.add(pointer(number))
    for nrl in (ours, consumer):
        server = Server(nrl.base)
        answer = server.request("HEAD", f"DocumentReference/{target}", headers=nrl.headers | {"X-Request-ID": new_id()})
        server.close()
        assert answer.status == 405, answer


@pytest.mark.skipif(not descriptions.PUBLISHED.is_dir(), reason=str(descriptions.UNAVAILABLE))
def test_the_published_pointers_are_stored_unchanged(node, consumer):
    paths = sorted((descriptions.PUBLISHED / "nrl/examples").glob("*.json"))
    assert paths
    for path in paths:
        example = descriptions.example(path)
        if path.name == "consumer-4-DocumentReference.json":
            with check(f"{path.name} is rejected, because the schema forbids its LOINC category"):
                producer = NRL(node, "producer", example["custodian"]["identifier"]["value"])
                producer.create(example).error(400, "MESSAGE_NOT_WELL_FORMED", "category")
            continue
        published = [e["resource"] for e in example.get("entry", [])] if "Bundle" in path.name else [example]
        for index, body in enumerate(published):
            with check(f"pointer {index + 1} of {path.name} is stored and returned unchanged"):
                created = NRL(node, "producer", body["custodian"]["identifier"]["value"]).add(body)
                found = consumer.read(created).ok().json
                assert found == body | {key: found[key] for key in ("id", "date", "meta")}, found
                assert created in consumer.search(about(body["subject"]["identifier"]["value"])).ids


def test_the_validator_rejects_doctored_responses(ours, consumer):
    conformance.check_validator(lambda: consumer.read(ours.add(pointer(p.number()))).ok(), {
        "a missing custodian": lambda body: body.pop("custodian"),
        "another status": lambda body: body.update(status="superseded"),
        "an id without a custodian": lambda body: body.update(id="1"),
        "an unknown format": lambda body: body["content"][0]["format"].update(code="urn:other"),
        "a numeric extension URL": lambda body: body["content"][0]["extension"][0].update(url=1)})
