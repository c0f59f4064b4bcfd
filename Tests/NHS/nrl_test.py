"""The NRL on one node without authentication, against the published descriptions and docs/reference/nrl.md."""

from NHS import bodies, conformance, descriptions, harness, nrl_writes
from NHS import people as p
from NHS import pointers as n
from NHS.clients import FHIR, NRL, new_id
from NHS.pointers import SNOMED, about, pointer


def check_reads(checks, ours, theirs, consumer, fhir):
    number = p.number()
    with checks.check("searches by GET and POST filter one patient's pointers, newest first"):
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

    with checks.check("_summary=count returns the total without entries"):
        for search in (consumer.search, consumer.search_by_post):
            bundle = search(about(number, _summary="count")).ok().json
            assert bundle["total"] == 3 and "entry" not in bundle, bundle

    with checks.check("a search has a self link with its parameters"):
        filters = {"custodian:identifier": f"{p.ODS}|{n.OURS}", "type": f"{SNOMED}|{n.CRISIS_PLAN}",
                   "category": f"{SNOMED}|{n.OBSERVATIONS},{SNOMED}|{n.CARE_PLAN}", "_summary": "count"}
        for nrl, parameters in ((ours, about(number)), (consumer, about(p.number())), (consumer, about(number, **filters))):
            url = f"{nrl.base}/DocumentReference?" + "&".join(f"{name}={value}" for name, value in parameters.items())
            for search in (nrl.search, nrl.search_by_post):
                assert search(parameters).ok().json.get("link") == [{"relation": "self", "url": url}]

    with checks.check("invalid search parameters are rejected"):
        for parameters in ({}, about(p.INVALID_NUMBER), {"subject:identifier": number}, about(number, pets="cat"),
                           about(number, type="plan"), about(number, category=f"{SNOMED}|1"),
                           about(number, _summary="all"), about(number, **{"custodian:identifier": "?"})):
            consumer.search(parameters).error(400, "INVALID_PARAMETER")
            for search in (ours.search, ours.search_by_post, consumer.search_by_post):
                search(parameters).error(400, "BAD_REQUEST")

    with checks.check("every operation checks its headers, and mirrors X-Correlation-ID"):
        target = ours.add(pointer(number))
        for nrl in (consumer, ours):
            for call in n.operations(nrl, number, target).values():
                for name in ("X-Request-ID", "NHSD-End-User-Organisation-ODS"):
                    for value in (None, "?"):
                        call({name: value, "X-Correlation-ID": "c1"}).error(400, "BAD_REQUEST", name)
                assert call({"X-Correlation-ID": "c2"}).status in (200, 201)

    with checks.check("other DocumentReferences are invisible and cannot be changed"):
        number = p.number()
        plain = fhir.put(pointer(number, id="Y05868-plain"))
        for response in (ours.read(plain), consumer.read(plain), ours.update(plain, pointer(number, id=plain)),
                         ours.create(pointer(number, replaces=[plain]))):
            response.error(404, "RESOURCE_NOT_FOUND")
        ours.delete(plain).ok()
        assert consumer.search(about(number)).ids == [] and fhir.versions(f"DocumentReference/{plain}") == 1

    with checks.check("the consumer API changes nothing, and a malformed id is rejected"):
        target = ours.add(pointer(number))
        for method in ("DELETE", "PUT"):
            consumer.send("readDocumentReference", method, f"DocumentReference/{target}").error(400, "BAD_REQUEST")
        consumer.send("searchDocumentReference", "POST", "DocumentReference", pointer(number)).error(400, "BAD_REQUEST")
        assert consumer.search(about(number)).ids == [target]
        for call in (ours.read, ours.delete, consumer.read):
            call("Y05868-" + "a" * 64).error(400, "BAD_REQUEST")

    with checks.check("HEAD gets 405"):
        for nrl in (ours, consumer):
            server = harness.Server(nrl.base)
            answer = server.request("HEAD", f"DocumentReference/{target}", headers=nrl.headers | {"X-Request-ID": new_id()})
            server.close()
            assert answer.status == 405, answer


def check_examples(checks, node, consumer):
    if not descriptions.PUBLISHED.is_dir():
        checks.skip("the published pointers", descriptions.UNAVAILABLE)
        return
    for path in sorted((descriptions.PUBLISHED / "nrl/examples").glob("*.json")):
        example = descriptions.example(path)
        if path.name == "consumer-4-DocumentReference.json":
            with checks.check(f"{path.name} is rejected, because the schema forbids its LOINC category"):
                producer = NRL(node, "producer", example["custodian"]["identifier"]["value"])
                producer.create(example).error(400, "MESSAGE_NOT_WELL_FORMED", "category")
            continue
        published = [e["resource"] for e in example.get("entry", [])] if "Bundle" in path.name else [example]
        for index, body in enumerate(published):
            with checks.check(f"pointer {index + 1} of {path.name} is stored and returned unchanged"):
                created = NRL(node, "producer", body["custodian"]["identifier"]["value"]).add(body)
                found = consumer.read(created).ok().json
                assert found == body | {key: found[key] for key in ("id", "date", "meta")}, found
                assert created in consumer.search(about(body["subject"]["identifier"]["value"])).ids


def run(checks, folder, binaries):
    node = harness.start(folder, binaries).nodes[0]
    ours, theirs = NRL(node, "producer", n.OURS), NRL(node, "producer", n.THEIRS)
    consumer, fhir = NRL(node, "consumer", "RAE"), FHIR(node)
    nrl_writes.check_changes(checks, ours, theirs, fhir)
    nrl_writes.check_supersede(checks, ours, consumer)
    check_reads(checks, ours, theirs, consumer, fhir)
    check_examples(checks, node, consumer)
    bodies.check(checks, "a create", ours.create, 201, lambda: pointer(p.number(), description="Zoë"))
    bodies.check(checks, "a search", consumer.search_by_post, 200, lambda: about(p.number()))
    conformance.check_validator(checks, lambda: consumer.read(ours.add(pointer(p.number()))).ok(), {
        "a missing custodian": lambda body: body.pop("custodian"),
        "another status": lambda body: body.update(status="superseded"),
        "an id without a custodian": lambda body: body.update(id="1"),
        "an unknown format": lambda body: body["content"][0]["format"].update(code="urn:other"),
        "a numeric extension URL": lambda body: body["content"][0]["extension"][0].update(url=1)})
    conformance.check(checks, "nrl")


if __name__ == "__main__":
    harness.main("NRL", run)
