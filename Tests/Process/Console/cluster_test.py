"""The console's routes that draw on other members and on the backup repository."""

import json
from datetime import datetime

import pytest
from Console.harness import patient, put_keys, request, write
from Harness.calls import eventually
from Harness.checks import check
from lib import auth, backups, processes

API = "/console/api/"


@pytest.fixture(scope="module")
def site(module_clusters):
    cluster = module_clusters.new(sandbox=False).serve()
    return cluster


def get(node, route, token=None):
    response = request(node.client_port, API + route, token)
    assert response.status == 200, (route, response)
    return response.json


def by_name(node, traffic):
    names = {member["id"]: member["name"] for member in get(node, "cluster")["members"]}
    return {names[member["id"]]: member for member in traffic["members"]}


def total(traffic, api):
    return sum(sum(interval[api]) for interval in traffic["intervals"])


def test_traffic_is_the_whole_clusters(site):
    first, second, third = site.nodes
    for node, count in ((first, 1), (second, 20), (third, 300)):
        put_keys(node, count)
    for _ in range(40):
        assert request(third.fhir_port, "/fhir/Patient?_count=1").status == 200
    with check("every member has the sum of all members' requests, which preceded the first look"):
        for node in site.nodes:
            processes.wait_until("321 operations", lambda node=node: total(get(node, "traffic"), "keyValue") == 321, 60, pause=0.5)
        processes.wait_until("the searches", lambda: total(get(first, "traffic"), "fhir") >= 40, 60, pause=0.5)
        traffic = get(first, "traffic")
        ends = [interval["end"] for interval in traffic["intervals"]]
        assert ends == list(range(ends[0], ends[0] + 3_600_000, 10_000))
        assert (traffic["intervals"][0]["members"], traffic["intervals"][-1]["members"]) == (0, 3)
    with check("a lost member is named, and what was collected from it stays"):
        site.kill([third])
        after = get(first, "traffic")
        assert {name: member["status"] for name, member in by_name(first, after).items()} == {"n1": "responded", "n2": "responded", "n3": "silent"}
        assert total(after, "keyValue") == 321
    with check("a restarted member has a new start, and has forgotten only its own traffic"):
        site.serve()
        eventually("n3's report", lambda: by_name(first, get(first, "traffic"))["n3"]["status"] == "responded")
        assert by_name(first, get(first, "traffic"))["n3"]["started"] > by_name(first, traffic)["n3"]["started"]
        eventually("the others' reports", lambda: total(get(third, "traffic"), "keyValue") == 21)


def test_findings_are_doctors(site):
    first, _, third = site.nodes

    def agreed():
        """The console's report, if doctor has the same. A dead member's reason names the port that was tried."""
        shown, wanted = get(first, "findings"), json.loads(site.run("doctor", "--output", "json", at=first).stdout)
        lists = [sorted((each["severity"], each["check"], each["summary"].partition(": ")[0], each["action"], each["runbook"])
                        for each in report["findings"] if not each["check"].startswith("disk-")) for report in (shown, wanted)]
        return lists[0] == lists[1] and shown

    with check("the console has doctor's findings, and each member's flags"):
        shown = eventually("the same findings", agreed)
        assert "scheduled backups are not running" in [each["summary"] for each in shown["findings"] if each["severity"] == "critical"]
        assert shown["flags"] == {member["id"]: [] for member in get(first, "cluster")["members"]}
    with check("a dead member comes first"):
        site.kill([third])
        eventually("the death", lambda: (report := agreed()) and report["findings"][0]["summary"].startswith("n3 is unreachable"))
    with check("without a quorum, the dead members come before that finding"):
        site.kill(site.nodes[1:])
        eventually("the lost quorum", lambda: [each["summary"][:9] for each in get(first, "findings")["findings"][:3]]
                   == ["n2 is unr", "n3 is unr", "no quorum"])
    site.serve()


def test_findings_during_an_upgrade(clusters):
    """below cluster level 6, the other members' metrics are named as missing from the findings"""
    site = clusters.new(nodes=2)
    site.extra["n2"] = ["--max-cluster-level", "5"]
    report = get(site.serve().nodes[0], "findings")
    assert "the metrics of n2 are unavailable: the console needs cluster level 6 for them" in [gap["reason"] for gap in report["unchecked"]]


def test_keyspaces_shards_and_capacity_match_spinectl(site):
    node = site.nodes[0]
    site.ok("keyspace", "create", "people", "--sharded", "--split-at", "patient/9995")
    eventually("the keyspace", lambda: "people" in str(get(node, "keyspaces")))
    listed = {keyspace["name"]: keyspace for keyspace in get(node, "keyspaces")["keyspaces"]}
    with check("each shard has a replica in each zone"):
        assert [sorted(replica["zone"] for replica in shard["replicas"]) for shard in listed["people"]["shards"]] == [["z1", "z2", "z3"]] * 2
    with check("only the route of the shards has their keys"):
        assert [shard.get("firstKey") for shard in get(node, "shards/people")["shards"]] == [None, "cGF0aWVudC85OTk1"]
        for route in ("cluster", "keyspaces", "capacity", "traffic"):
            body = request(node.client_port, API + route).body
            assert b"cGF0aWVudC85OTk1" not in body and b"patient/" not in body, route
    with check("a keyspace without shards, or none, is an error that says so"):
        for name, status, cause in (("default", 412, "not sharded"), ("none", 400, "none does not exist"), ("", 400, "does not exist")):
            response = request(node.client_port, f"{API}shards/{name}")
            assert response.status == status and cause in response.json["error"], response
    with check("the capacity is that of `spinectl capacity`"):
        shown, wanted = get(node, "capacity"), site.json("capacity")
        assert (shown["nodes"], shown["targetPercent"]) == (wanted["nodes"], wanted["target_percent"])
        assert sorted(member["name"] for member in shown["members"] if member["measured"]) == ["n1", "n2", "n3"]
    with check("a new keyspace has a size before its first flush"):
        site.ok("put", "a", "x" * 5000, "--keyspace", "people")
        eventually("the size", lambda: [5000 < int(group.get("bytes", 0)) < 20_000 for group in get(node, "capacity")["groups"]
                                        if group["name"] == "people.1"] == [True])


def milliseconds(text):
    return datetime.fromisoformat(text).timestamp() * 1000


def test_restorable_span_and_changes(site, spinectl):
    node, repository = site.nodes[1], site.folder / "repository"
    site.ok("backup", "enable", "--repository", repository, "--recipient", backups.make_identity(site.folder / "identity"),
            "--archive-interval", "1s")
    backups.wait_archived(spinectl, site)
    put_keys(node, 25)
    written = milliseconds(backups.now())
    signer = backups.wait_archived(spinectl, site)["signer"]

    def survey():
        found = get(node, "backups")["survey"]
        return found if found.get("restorable") and found["restorable"][-1]["through"] > written else None

    found = processes.wait_until("the survey", survey, 60, pause=0.3)
    with check("the span is within that of `backup list`, and the changes are counted"):
        (period,), (listed,) = found["restorable"], spinectl.json("backup", "list", "--repository", repository, "--signer", signer)["restorable"]
        assert milliseconds(listed["from"]) <= period["from"] < period["through"] <= milliseconds(listed["to"]), (period, listed)
        assert sum(found["changes"]["versions"]) == 25 and [point["isFull"] for point in found["points"]] == [True]
    with check("the span ends before a segment that has vanished"):
        manifests = {path: json.loads(path.read_text())["content"] for path in sorted((repository / "manifests").glob("*.json"))}
        lost = next(path for path, manifest in manifests.items() if manifest["kind"] == "segment"
                    and any(part["name"] == "default" and part["rowCount"] for part in manifest["keyspaces"]))
        lost.unlink()
        # This member has not read the repository yet.
        period = processes.wait_until("the survey", lambda: get(site.nodes[2], "backups")["survey"].get("restorable"), 60, pause=0.3)[0]
        assert period["through"] < milliseconds(manifests[lost]["covered"])
    with check("a repository that cannot be read is reported beside the last result"):
        repository.rename(site.folder / "moved")
        processes.wait_until("the failure", lambda: get(node, "backups")["survey"]["failure"], 60, pause=0.3)
        assert get(node, "backups")["survey"]["restorable"]
    site.ok("backup", "disable")


@pytest.mark.full
def test_every_base_at_every_member(clusters):
    site = clusters.new().serve()
    first = site.nodes[0]
    site.use_base("fhir-parts")
    write(first, "Patient/p", patient("p", "fhir-parts"))
    holder = site.json("keyspace", "create", "fhir-eps", "--replicas", 1)["replicas"][0]["name"]
    first.base = "fhir-eps"
    write(first, "Patient/p", patient("p", "fhir-eps"))
    outsider = next(node for node in site.nodes if node.name != holder)
    with check("reads, searches and history work with a replica, without one, and on partitions"):
        for node in site.nodes:
            for base in ("fhir-eps", "fhir-parts"):
                assert get(node, f"{base}/Patient/p")["name"] == [{"family": base}]
                for path in ("Patient?family=fhir", "Patient/p/_history"):
                    assert [entry["resource"]["name"][0]["family"] for entry in get(node, f"{base}/{path}")["entry"]] == [base]
    with check("a forwarded request has the same restrictions"):
        for path, status in (("fhir-eps/$export", 403), ("fhir-eps/Patient?famly=a", 400), ("fhir-eps/Patient?_format=xml", 406),
                             ("fhir-eps/Patient/none", 404), ("fhir-none/Patient", 404), ("fhir-parts.1/Patient", 404), ("fhirx/Patient", 404)):
            assert request(outsider.client_port, API + path).status == status, path
    with check("each base needs its own permission, and a forwarded read is audited"):
        users = auth.Users(site, site.binaries)
        users.add_role("eps", auth.READ, b"", "fhir-eps")
        users.add("pharmacist", "eps")
        root, token = users.ctl("root"), users.token("pharmacist")
        root.ok("audit", "set", *backups.endpoints(site), "all", "--keyspace", "fhir-eps")
        for node in site.nodes:
            eventually("the user", lambda node=node: request(node.client_port, API + "cluster", token).status == 200)
            found = [request(node.client_port, f"{API}{base}/Patient/p", token).status for base in ("fhir", "fhir-eps", "fhir-parts")]
            assert found == [403, 200, 403], (node.name, found)
            for path in ("fhir-eps/Patient/p", "fhir-eps/metadata", "fhir-parts/Patient/p"):
                assert request(node.client_port, API + path).status == 401, (node.name, path)
        assert get(outsider, "cluster", token)["bases"] == [
            {"name": "fhir", "partitions": 0, "mayRead": False}, {"name": "fhir-eps", "partitions": 0, "mayRead": True},
            {"name": "fhir-parts", "partitions": 4, "mayRead": False}]
        assert get(outsider, "fhir-eps/Patient/p/_history", token)["entry"]
        eventually("the entry", lambda: any(entry["actor"] == "pharmacist" and "history" in entry["operation"]
                                            for entry in root.json("audit", "search", *backups.endpoints(site))))
