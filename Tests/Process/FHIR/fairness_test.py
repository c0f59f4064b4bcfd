"""Slow and costly requests delay only their like (docs/operations/overload.md). The tests compare the order of responses."""

import http.client
import json
import os
import re
import select
import shutil
import signal
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from Clients.limits_test import connect, metric
from FHIR.documents_test import MIB, content, give_bucket, letter, minio  # noqa: F401
from FHIR.index_size_test import SECONDS, ids, serving, store
from Harness.calls import eventually
from Harness.cluster import BASES
from Harness.memory import GIB, within_memory
from Keyspaces.fhir_bases_test import expect, served
from lib import fhir, processes, reindexing
from NHS import people
from NHS.clients import PDS, new_id

# Each value is compared with the whole text of each candidate.
TEXTS = "value-string:contains=" + ",".join(f"aaaaaaaaaz{number}" for number in range(99))


def begin(stack, node, method, path, body=None):
    """Sends a request, and returns its connection."""
    base = urlsplit(node.fhir)
    connection = stack.enter_context(closing(http.client.HTTPConnection(base.hostname, base.port, timeout=120)))
    connection.request(method, f"{base.path}/{path}", body, {"Content-Type": fhir.MEDIA_TYPE, "Prefer": "return=minimal"})
    return connection


def answered(connections):
    return [each for each in connections if select.select([each.sock], [], [], 0)[0]]


def has_unread_request(port):
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    return any(row[1].endswith(f":{port:04X}") and row[3] == "01" and int(row[4].partition(":")[2], 16) for row in rows)


@pytest.fixture
def site(clusters):
    with within_memory(clusters) as cluster:
        yield cluster


def test_letters_that_wait_for_a_silent_bucket_delay_no_pds_read(minio, site):  # noqa: F811
    node, patient = site.nodes[0], people.patient()
    server = fhir.Server(node.fhir)
    give_bucket(site, minio, "live")
    expect(201, server.put(f"Patient/{patient['id']}", patient))
    expect(201, served(lambda: server.put("DocumentReference/first", letter("first", content(MIB)))))
    bodies = [json.dumps(letter(f"l{number}", content(8 * MIB, number))).encode() for number in range(8)]
    with ExitStack() as stack:
        os.kill(minio.process.pid, signal.SIGSTOP)
        try:
            letters = [begin(stack, node, "POST", "DocumentReference", body) for body in bodies]
            eventually("a letter waits for the bucket", lambda: has_unread_request(minio.port))
            for _ in range(20):
                PDS(node).read(patient["id"]).ok()
            assert answered(letters) == []
        finally:
            os.kill(minio.process.pid, signal.SIGCONT)
        assert [each.getresponse().status for each in letters] == [201] * 8


def test_one_patients_search_passes_64_costly_ones(site):
    node = site.nodes[0]
    entries = [{"request": {"method": "POST", "url": "Observation"}, "resource": {
        "resourceType": "Observation", "status": "final", "code": {"text": "x"}, "valueString": "aaaaaaaaab" * 10 + str(number),
        "subject": {"reference": f"Patient/p{number % 4}"}}} for number in range(500)]
    other = fhir.Server(node.fhir, source="127.0.0.2")
    expect(200, other.post("", {"resourceType": "Bundle", "type": "transaction", "entry": entries}, Prefer="return=minimal"))
    reindexing.wait_complete(other, 120)
    with ExitStack() as stack:
        costly = [begin(stack, node, "GET", f"Observation?{TEXTS}") for _ in range(64)]
        # The first is a short read. The second is long too, but has another caller.
        assert len(expect(200, other.get("Observation?patient=p1&_count=5"))["entry"]) == 5
        long = other.get(f"Observation?patient=p1&{TEXTS},b497")
        earlier = [each.getresponse() for each in answered(costly)]
        passed_by = sum(response.status == 200 for response in earlier)
        assert (expect(200, long)["total"], passed_by < 32) == (1, True), passed_by
        for response in earlier:
            if response.status != 200:
                assert (response.status, response.headers["Retry-After"]) == (503, "1")
                assert b"overloaded" in response.read()


@pytest.mark.full
def test_clients_that_stop_are_disconnected(clusters):
    start = b'{"resourceType":"DocumentReference","status":"current","description":"' + b"A" * (15 * MIB)
    with within_memory(clusters, 2 * GIB) as cluster, ExitStack() as stack:
        node, patient = cluster.nodes[0], people.patient()
        with closing(fhir.Server(node.fhir)) as server:
            expect(201, server.put(f"Patient/{patient['id']}", patient))
            assert server.put("DocumentReference/long", letter("long", content(8 * MIB)), Prefer="return=minimal").status == 201

        def stop(request):
            connection = stack.enter_context(connect(node.fhir_port))
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            # The member may refuse or evict it meanwhile.
            with suppress(OSError):
                connection.sendall(request)

        with ThreadPoolExecutor(32) as pool:
            sent = pool.map(stop, 16 * [
                b"GET /fhir/DocumentReference/long HTTP/1.1\r\nHost: localhost\r\n\r\n",
                b"POST /fhir/DocumentReference HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/fhir+json\r\n"
                b"Content-Length: 16000000\r\n\r\n" + start])
            eventually("their memory", lambda: metric(node, "spine_request_memory_bytes") > 64 * MIB)

            def have_gone():
                is_empty = metric(node, 'spine_connections{listener="fhir"') == 0
                PDS(node).read(patient["id"]).ok()
                return is_empty

            processes.wait_until("their end", have_gone, 300, pause=1)
            list(sent)
        eventually("an empty budget", lambda: metric(node, "spine_request_memory_bytes") == 0)


def cpu_seconds(node):
    fields = Path(f"/proc/{node.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


@pytest.mark.full
@pytest.mark.parametrize("base", BASES)
def test_has_finds_the_new_patients_of_refiled_observations(site, base):
    server, count, refiled = serving(site, base), 5_300, 500

    def observation(number, patient):
        return {"resourceType": "Observation", "id": f"o{number}", "status": "final", "subject": {"reference": f"Patient/p{patient}"},
                "code": {"coding": [{"code": "all"}, {"code": f"c{number % 10}"}]}}

    store(server, [{"resourceType": "Patient", "id": f"p{number}"} for number in range(2 * refiled)])
    store(server, [observation(number, number % refiled) for number in range(count)])
    store(server, [observation(number, refiled + number) for number in range(refiled)])
    reindexing.wait_complete(server, SECONDS)
    for code, step in (("all", 1), ("c0", 10)):
        before = cpu_seconds(site.nodes[0])
        found = ids(server.get(f"Patient?_has:Observation:patient:code={code}&_count=1000"))
        print(f"_has with code={code} in {base}: {cpu_seconds(site.nodes[0]) - before:.2f} s of CPU")
        assert found == sorted(f"p{number}" for number in range(0, 2 * refiled, step))


@pytest.mark.full
@pytest.mark.skipif(not shutil.which("h2load"), reason="needs h2load")
def test_each_request_of_a_flood_over_http2_is_served_or_refused_as_overload(site):
    node, patient = site.nodes[0], people.patient()
    expect(201, fhir.Server(node.fhir).put(f"Patient/{patient['id']}", patient))
    printed = subprocess.run(["h2load", "-n", "12800", "-c", "100", "-m", "128", "-H", f"X-Request-ID: {new_id()}",
                              f"{PDS(node).base}/Patient/{patient['id']}"], capture_output=True, text=True, timeout=240, check=True).stdout
    print(printed)
    counts = re.search(r"status codes: (\d+) 2xx, 0 3xx, 0 4xx, (\d+) 5xx", printed)
    assert counts and int(counts[1]) > 0 and int(counts[1]) + int(counts[2]) == 12_800, printed
    PDS(node).read(patient["id"]).ok()
