"""The search index is built again while clients write and the leader is killed."""

import json
import threading
import time

import pytest
from Harness.checks import check
from Harness.cluster import PARTITIONED
from lib import fhir, processes, reindexing

pytestmark = pytest.mark.full

# A search evaluates up to 10,000 unindexed resources directly.
PATIENTS = 10_200
BATCH = 600
SECONDS = 240
NEW_SEARCH = "Patient?active=true"


def patient(name, family, active):
    return {"resourceType": "Patient", "id": name, "active": active, "name": [{"family": family}]}


def load(server, count=PATIENTS, kind="transaction"):
    """Returns the version of each patient. Every tenth is active."""
    versions = {}
    for first in range(0, count, BATCH):
        patients = [patient(f"p{i}", f"F{i}x", i % 10 == 0) for i in range(first, first + BATCH)]
        response = server.post("", {"resourceType": "Bundle", "type": kind, "entry": [
            {"resource": each, "request": {"method": "PUT", "url": f"Patient/{each['id']}"}} for each in patients]})
        assert response.status == 200, response
        for each, entry in zip(patients, json.loads(response.body)["entry"], strict=True):
            versions[each["id"]] = entry["response"]["etag"].strip('W/"')
    return versions


def search(server, query):
    """The version of each match, over all pages."""
    path, versions = f"{query}&_count=1000", {}
    while path:
        response = server.get(path)
        assert response.status == 200, response
        page = json.loads(response.body)
        for entry in page.get("entry", []):
            assert entry["resource"]["id"] not in versions, entry
            versions[entry["resource"]["id"]] = entry["resource"]["meta"]["versionId"]
        path = next((link["url"].split("/", 4)[4] for link in page["link"] if link["relation"] == "next"), None)
    return versions


class Writer(threading.Thread):
    """Creates active patients, with ids on both sides of the indexer's position. Repeats a PUT until it succeeds."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.server, self.stopping, self.versions = fhir.Server(node.fhir), threading.Event(), {}

    def run(self):
        is_settled = True
        while not (self.stopping.is_set() and is_settled):
            name = f"{'az'[len(self.versions) % 2]}{len(self.versions)}"
            try:
                response = self.server.put(f"Patient/{name}", patient(name, "Late", True))
                is_settled = response.status in (200, 201)
            except OSError:
                is_settled = False
            if is_settled:
                self.versions[name] = response.headers["etag"].strip('W/"')
            time.sleep(0.05)


def wait_for_pass(server):
    """Starts a pass if none is in progress."""
    def is_in_progress():
        progress = reindexing.progress(server)
        if progress.get("status") == "complete":
            assert server.post("$reindex", None).status == 202
        return progress.get("status") == "in-progress" and progress["visited"] > 0

    processes.wait_until("reindexing", is_in_progress, SECONDS)


def test_reindexing_survives_writes_and_the_loss_of_the_leader(clusters):
    cluster = clusters.serving()
    server = fhir.Server(cluster.nodes[0].fhir, SECONDS)
    versions = load(server)
    active = {name: version for name, version in versions.items() if int(name[1:]) % 10 == 0}
    with check("searches are complete during a pass"):
        wait_for_pass(server)
        assert search(server, NEW_SEARCH) == active
    server.close()

    leader = cluster.leader("fhir")
    survivors = [node for node in cluster.nodes if node is not leader]
    server, writer = fhir.Server(survivors[0].fhir, SECONDS), Writer(survivors[1])
    with check("reindexing finishes after kill -9 of the leader, while writes go on"):
        writer.start()
        processes.wait_until("a write", lambda: writer.versions, SECONDS)
        wait_for_pass(server)
        cluster.kill([leader])
        written = len(writer.versions)
        processes.wait_until("writes under the new leader", lambda: len(writer.versions) > written + 2, SECONDS)
        reindexing.wait_complete(server, SECONDS)
    with check("a search finds every resource, with its version unchanged"):
        writer.stopping.set()
        assert not processes.join_all([writer], SECONDS)
        assert search(server, NEW_SEARCH) == active | writer.versions
        assert search(server, "Patient?active=false") | active == versions
    with check("the killed node catches up and finds the same"):
        cluster.start([leader])
        cluster.wait_serving()
        assert search(fhir.Server(leader.fhir, SECONDS), NEW_SEARCH) == active | writer.versions


def test_partitions_index_a_new_parameter_through_writes_and_the_loss_of_a_member(clusters):
    cluster = clusters.serving().use_base(PARTITIONED)
    server, writer = fhir.Server(cluster.nodes[0].fhir, SECONDS), Writer(cluster.nodes[1])
    active = {name: version for name, version in load(server, 2 * BATCH, "batch").items() if int(name[1:]) % 10 == 0}
    writer.start()
    assert server.post("SearchParameter", {
        "resourceType": "SearchParameter", "url": "urn:example:on", "name": "On", "status": "active", "description": "Active", "code": "on",
        "base": ["Patient"], "type": "token", "expression": "Patient.active"}).status == 201
    cluster.kill(cluster.nodes[2:])
    reindexing.wait_complete(server, SECONDS)
    writer.stopping.set()
    assert not processes.join_all([writer], SECONDS)
    for node in cluster.serve().nodes:
        assert search(fhir.Server(node.fhir, SECONDS), "Patient?on=true") == active | writer.versions
