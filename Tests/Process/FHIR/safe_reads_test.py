"""With no settings, a search or a notification gives the right records (docs/fhir.md, docs/reference/settings.md)."""

import http.client
import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime, timedelta

import pytest
from Compatibility.releases import RELEASES
from Compatibility.stored_data_test import unpack
from FHIR.subscriptions_test import Receiver, subscribe, wait_for_delivery, wait_for_status, write
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import PARTITIONED, log
from Harness.faults import Faults
from lib import auth, fhir, processes, reindexing, summaries
from lib.backups import endpoints
from NHS import eps_client, events, people
from NHS.clients import NRL, new_id
from NHS.organisations import Directory, row
from NHS.pointers import OURS, pointer
from NHS.scr_client import SCR

DAY = 86_400
NIGHT = {"resourceType": "Observation", "id": "night", "status": "final", "code": {"text": "Potassium"},
         "effectiveDateTime": "2024-06-01T00:30:00+01:00"}


def server(cluster, token=None, base="fhir"):
    return fhir.Server(cluster.nodes[0].fhir.rpartition("/")[0] + f"/{base}", token=token)


def stored(cluster, name):
    return eventually(f"the stored {name}", lambda: [
        row["value"] for row in cluster.json("settings")["settings"] if row["name"] == name and row["stored"]])[0]


def days_of_the_night(cluster):
    responses = {day: server(cluster).get(f"Observation?date={day}") for day in ("2024-05-31", "2024-06-01")}
    assert all(response.status == 200 for response in responses.values()), responses
    return [day for day, response in responses.items() if b'"night"' in response.body]


@pytest.fixture(scope="module")
def new(module_clusters):
    return module_clusters.serving(nodes=1, sandbox=False)


def test_an_unknown_parameter_is_refused_unless_the_request_is_lenient(new):
    base, query = server(new), "AllergyIntolerance?nhs-number=9990000018"
    assert write(base, "ada", "Okafor") and write(base, "ben", "Okafor")
    for path in (query, "Patient/ada/AllergyIntolerance?nhs-number=1", "?nhs-number=1", "Patient/ada?nhs-number=1",
                 "_history?nhs-number=1", "Patient/_history?nhs-number=1", "Patient/ada/_history?nhs-number=1"):
        refused, ignored = base.get(path), base.get(path, Prefer="handling=lenient")
        assert refused.status == 400 and b"nhs-number" in refused.body, path
        assert ignored.status == 200 and "nhs-number" in ignored.headers["warning"], path
    for path in ("Patient/ada/$everything?nhs-number=1", "Observation/$lastn?patient=ada&code=a&nhs-number=1",
                 "$export?nhs-number=1", f"$export?_typeFilter={query.replace('=', '%3D')}"):
        assert base.get(path, Prefer="respond-async").status == 400, path
    for kind in ("batch", "transaction"):
        bundle = {"resourceType": "Bundle", "type": kind, "entry": [{"request": {"method": "GET", "url": query}}]}
        assert json.loads(base.request("POST", "", bundle).body)["entry"][0]["response"]["status"].startswith("400")
    with check("formats and the server's own links are no unknown parameters"):
        for path in ("Patient?_count=1&", "Patient/_history?_count=1&", "Patient/ada?", "Patient/ada/$everything?", "metadata?"):
            page = base.get(f"{path}_format=json&_pretty=true")
            assert page.status == 200, page
            for link in json.loads(page.body).get("link", []):
                assert base.get(link["url"].split("/fhir/")[1]).status == 200, link


@pytest.mark.parametrize("flags,zone,day", [([], "Europe/London", "2024-06-01"), (["--fhir-time-zone", "UTC"], "UTC", "2024-05-31")])
def test_a_new_cluster_is_in_london_unless_a_flag_names_another_zone(clusters, flags, zone, day):
    cluster = clusters.serving(nodes=1, sandbox=False, flags=flags)
    assert server(cluster).put("Observation/night", NIGHT).status == 201
    assert days_of_the_night(cluster) == [day] and stored(cluster, "fhir-time-zone") == zone
    cluster.flags = []
    cluster.restart(cluster.nodes[0])
    assert days_of_the_night(cluster) == [day]


def test_records_that_were_written_under_utc_stay_there(clusters, spinectl, folder):
    """The backups of the first releases state no zone."""
    point = folder / "point"
    unpack(RELEASES["0.1.0"].folder / "recovery-point.tar.xz", folder)
    online, offline = clusters.serving(nodes=1, sandbox=False), clusters.new(nodes=1, sandbox=False)
    online.ok("backup", "restore", point)
    spinectl.ok("backup", "restore", point, "--data-dir", offline.nodes[0].data)
    for cluster in (online, offline.serve()):
        assert stored(cluster, "fhir-time-zone") == "UTC"
        reindexing.wait_complete(server(cluster), 60)
        assert server(cluster).put("Observation/night", NIGHT).status == 201
        assert days_of_the_night(cluster) == ["2024-05-31"]


def test_a_service_cannot_leave_its_records_behind(clusters):
    cluster, number = clusters.serving(nodes=1, sandbox=False), people.number()
    node = cluster.nodes[0]
    cluster.ok("keyspace", "create", "fhir-new", "--replicas", 1)
    eps_client.ready(cluster)
    assert write(server(cluster), "ada", "Okafor")
    assert server(cluster).put("DocumentReference/letter", {
        "resourceType": "DocumentReference", "id": "letter", "status": "current", "content": [{"attachment": {"title": "Letter"}}]}).status == 201
    for service, add in {
            "scr": lambda: SCR(node).add(number),
            "nrl": lambda: NRL(node, "producer", OURS).add(pointer(number)),
            "eps": lambda: server(cluster).put("Task/eps-1", {"resourceType": "Task", "id": "eps-1", "status": "requested", "intent": "order"}),
            "pds": lambda: server(cluster).put(f"Patient/{(patient := people.patient())['id']}", patient),
            "ods": lambda: Directory(node).load([row("A11111")]).ok()}.items():
        with check(f"{service} may leave a base that has only others' records"):
            cluster.ok("settings", "set", f"{service}-base", "fhir-new")
            cluster.ok("settings", "set", f"{service}-base", "fhir")
        add()
        cluster.refuses("settings", "set", f"{service}-base", "fhir-new", saying="has records of this service")
        assert stored(cluster, f"{service}-base") == "fhir"
    with check("they follow a move, and cannot leave a partitioned base either"):
        cluster.ok("keyspace", "partition", "fhir", "--into", PARTITIONED, "--partitions", 3, "--replicas", 1)
        cluster.refuses("settings", "set", "scr-base", "fhir-new", saying="cannot be read in base fhir")
        for service in ("pds", "scr"):
            cluster.ok("settings", "set", f"{service}-base", PARTITIONED)
        reindexing.wait_complete(server(cluster, base=PARTITIONED), 60)
        assert SCR(node).latest(number).ok().json["total"] == 1
        cluster.refuses("settings", "set", "scr-base", "fhir-new", saying="has records of this service")
    with check("the built-in base is emptied instead of deleted, and the new one can expunge again"):
        def kept():
            return cluster.json("get", "", "--prefix", "--keyspace", "fhir", "--serializable")["count"]

        assert kept() and server(cluster, base=PARTITIONED).post("Patient/ada/$expunge", {"resourceType": "Parameters"}).status == 409
        for _ in range(2):
            cluster.ok("keyspace", "delete", "fhir", "--confirm", "fhir")
        assert kept() == 0 and server(cluster).get("Patient/ada").status == 503
        assert server(cluster, base=PARTITIONED).post("Patient/ada/$expunge", {"resourceType": "Parameters"}).status == 200
        assert SCR(node).latest(number).ok().json["total"] == 1


def test_no_record_is_left_behind_while_the_base_changes(clusters):
    cluster, numbers = eps_client.ready(clusters.serving(nodes=1, sandbox=False)), [people.number() for _ in range(3)]
    node, scr = cluster.nodes[0], SCR(cluster.nodes[0])
    cluster.ok("keyspace", "create", "fhir-new", "--replicas", 1)
    with check("a request that began before the change"), closing(http.client.HTTPConnection(server(cluster).host, server(cluster).port, 60)) as slow:
        body = json.dumps(summaries.upload(numbers[0])).encode()
        slow.request("POST", summaries.UPLOAD, body[:1], {"Content-Type": fhir.MEDIA_TYPE, "Content-Length": str(len(body)), "X-Request-ID": new_id()})
        cluster.ok("settings", "set", "scr-base", "fhir-new")
        slow.send(body[1:])
        with slow.getresponse() as response:
            assert response.status == 503 and b"is being changed" in response.read()
    with check("a request that comes during the change"), ThreadPoolExecutor(1) as pool:
        revision = cluster.json("get", "x", "--keyspace", "system")["revision"]
        change = pool.submit(cluster.run, "settings", "set", "scr-base", "fhir")
        processes.wait_until("its start", lambda: cluster.json("get", "x", "--keyspace", "system")["revision"] > revision, 60, 0)
        statuses = [scr.upload(summaries.upload(number)).status for number in numbers]
        expected = "fhir-new" if change.result().returncode else "fhir"
        assert stored(cluster, "scr-base") == expected
        assert [scr.latest(number).ok().json["total"] for number in numbers] == [int(status == 201) for status in statuses]
        SCR(node).add(people.number())


def test_a_base_changes_only_once_every_member_has_stopped_writing(clusters):
    cluster = clusters.serving(nodes=3, sandbox=False)
    first, silent = cluster.nodes[0], cluster.nodes[2]
    change = ("settings", "set", "scr-base", "fhir-new")
    cluster.ok("keyspace", "create", "fhir-new")
    cluster.stop([silent])
    cluster.refuses(*change, saying=f"stopped writing in the old base: {silent.name}.")
    assert stored(cluster, "scr-base") == "fhir"
    cluster.start([silent])
    processes.wait_until("the change", lambda: cluster.run(*change).returncode == 0, 60)
    SCR(first).add(people.number())
    assert cluster.json("get", "base-switch/", "--prefix", "--keyspace", "system")["count"] == 0


def test_no_base_reads_patients_from_a_base_that_has_moved(clusters):
    cluster = clusters.serving(nodes=1, sandbox=False, flags=["--nrl-base", "fhir-nrl"])
    node, patient = cluster.nodes[0], people.patient()
    number = patient["id"]
    cluster.ok("keyspace", "create", "fhir-nrl", "--replicas", 1)
    assert server(eps_client.ready(cluster)).put(f"Patient/{number}", patient).status == 201
    cluster.ok("keyspace", "partition", "fhir", "--into", PARTITIONED, "--partitions", 2, "--replicas", 1)
    nrl = NRL(node, "producer", OURS)
    refused = nrl.create(pointer(number))
    assert refused.status == 408 and "This base is closed" in refused.text, refused
    cluster.ok("settings", "set", "pds-base", PARTITIONED)
    reindexing.wait_complete(server(cluster, base=PARTITIONED), 60)
    nrl.add(pointer(number))


def test_a_later_flag_does_not_take_a_service_from_its_records(clusters):
    cluster, number = eps_client.ready(clusters.serving(nodes=1, sandbox=False)), people.number()
    node = cluster.nodes[0]
    SCR(node).add(number)
    assert stored(cluster, "scr-base") == "fhir"
    cluster.ok("keyspace", "create", "fhir-new", "--replicas", 1)
    cluster.flags = ["--scr-base", "fhir-new"]
    for _ in range(2):
        cluster.restart(node)
        assert SCR(node).latest(number).ok().json["total"] == 1
    assert "ignoring --scr-base" in log(node)


def test_a_tokens_subscription_waits_for_its_renewal(clusters, spinectl, folder):
    receiver, keys = Receiver(), folder / "keys"
    cluster = clusters.new(nodes=1, sandbox=False, flags=[
        *spinectl.ok("fhir", "keygen", keys).stdout.split(), "--fhir-subscription-hosts", receiver.address])
    faults, node = Faults(cluster), cluster.nodes[0]
    users = auth.Users(cluster.serve(), clusters.binaries)

    def token(subject):
        return spinectl.ok("fhir", "token", "--signing-key", next(keys.glob("*.pem")), "--subject", subject, "--lifetime", 90 * DAY,
                           "--scope", f"system/*.cruds {events.SUBSCRIBER}").stdout.strip()

    def end(resource):
        return datetime.fromisoformat(resource["end"]).timestamp()

    owner, other, subscriber = server(cluster, token("owner")), server(cluster, token("other")), events.Subscriber(node, token("owner"))
    first, name = json.loads(subscribe(owner, "s", receiver, "Okafor").body), subscriber.subscribe(receiver.url + "/events")
    written = datetime.fromisoformat(first["meta"]["lastUpdated"])
    assert abs(end(first) - (written + timedelta(30)).timestamp()) < 60 and end(subscriber.read(name)) >= end(first)
    with check("a later end is shortened, an earlier one stays, and a user of the cluster needs none"):
        soon = (written + timedelta(2)).isoformat()
        for ending, expected in (("2099-01-01T00:00:00Z", end(first)), (soon, end({"end": soon}))):
            changed = {**first, "id": "own", "end": ending, "criteria": "Device", "channel": {"type": "rest-hook", "endpoint": receiver.url}}
            assert abs(end(json.loads(owner.put("Subscription/own", changed).body)) - expected) < 600
        assert "end" not in json.loads(subscribe(server(cluster, users.token("root")), "root", receiver, "Nobody").body)
    assert write(owner, "before", "Okafor")
    wait_for_delivery(receiver, "before")

    faults.set_clock(node, 31 * DAY)
    patient = people.patient()
    assert write(owner, "after", "Okafor") and owner.put(f"Patient/{patient['id']}", patient).status == 201
    stopped = wait_for_status(owner, "s", "error")
    assert "expired" in stopped["error"] and wait_for_status(owner, "own", "off")
    eventually("the events' end", lambda: "expired" in subscriber.read(name).get("error", ""))
    with check("only its creator renews it, and then nothing is missing"):
        assert json.loads(other.put("Subscription/s", stopped | {"status": "requested"}).body)["end"] == first["end"]
        wait_for_status(owner, "s", "error")
        assert set(receiver.accepted()) == {"before"}
        renewed = json.loads(subscribe(owner, "s", receiver, "Okafor").body)
        assert end(renewed) > end(first) + 30 * DAY
        wait_for_delivery(receiver, "after")
        assert end(json.loads(owner.put("Subscription/s", first).body)) >= end(renewed), "an old copy's end is not the client's wish"
        assert subscriber.request("PUT", name, subscriber.read(name) | {"status": "requested"})[0] == 204
        eventually("the event", lambda: events.received(receiver, "/events"))
    receiver.shutdown()


def test_the_record_policy_is_on_at_any_level_unless_it_is_turned_off(clusters):
    cluster = clusters.serving(nodes=1, sandbox=False, flags=["--max-cluster-level", "5"])
    root = auth.Users(cluster, clusters.binaries).ctl("root")
    assert root.json("auth", "record-policy", *endpoints(cluster)) == {"enabled": True}
    root.ok("auth", "record-policy", "off", *endpoints(cluster))
    cluster.flags = []
    cluster.restart(cluster.nodes[0])
    assert root.json("auth", "record-policy", *endpoints(cluster)) == {"enabled": False}


def test_an_upgrade_keeps_the_zone_and_bases_and_adds_the_new_defaults(clusters, spinectl, folder, pytestconfig):
    released = pytestconfig.option.released and pytestconfig.option.released.resolve()
    if not released or b"0.5.0" not in subprocess.check_output([released / "spined", "--version"]):
        pytest.skip("needs --released with the programs of 0.5.0")
    receiver, keys = Receiver(), folder / "keys"
    cluster = clusters.new(nodes=1, flags=[*spinectl.ok("fhir", "keygen", keys).stdout.split(), "--fhir-subscription-hosts", receiver.address])
    node = cluster.nodes[0]
    cluster.programs[node.name], cluster.extra[node.name] = released / "spined", ["--max-cluster-level", "3"]
    root = auth.Users(cluster.serve(), clusters.binaries).ctl("root")
    cluster.extra.clear()
    cluster.restart(node)
    eventually("the stored settings", lambda: all(
        row["stored"] for row in root.json("settings", *endpoints(cluster))["settings"] if row["name"] == "scr-base"))
    root.ok("keyspace", "create", "fhir-care", "--replicas", 1, *endpoints(cluster))
    cluster.flags += ["--scr-base", "fhir-care"]
    cluster.restart(node)
    eventually("the published flag", lambda: "fhir-care" in root.ok("settings", "-o", "json", *endpoints(cluster)).stdout)
    token = spinectl.ok("fhir", "token", "--signing-key", next(keys.glob("*.pem")), "--scope", "system/*.cruds").stdout.strip()
    owner = server(cluster, token)
    assert "end" not in json.loads(subscribe(owner, "s", receiver, "Okafor").body) and owner.put("Observation/night", NIGHT).status == 201
    assert root.json("auth", "record-policy", *endpoints(cluster)) == {"enabled": False}

    cluster.programs.clear()
    for _ in range(2):
        cluster.restart(node)
        owner = server(cluster, token)
        assert b'setting="scr-base",used="fhir-care"' in cluster.get(f"{node.client}/metrics", 30)
        end = eventually("an end", lambda owner=owner: json.loads(owner.get("Subscription/s").body).get("end"))
    assert (datetime.fromisoformat(end) - datetime.now(UTC)).days == 29 and write(owner, "later", "Okafor")
    wait_for_delivery(receiver, "later")
    assert b'"night"' in owner.get("Observation?date=2024-05-31").body
    assert root.json("auth", "record-policy", *endpoints(cluster)) == {"enabled": True}
    root.ok("settings", "set", "scr-base", "fhir-care", *endpoints(cluster))
    receiver.shutdown()
