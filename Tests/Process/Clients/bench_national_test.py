"""`Cluster/run bench national`: its mix, its open loop, its checks and a whole tiny run. Says nothing of speed."""

import json
import math
import re
import subprocess
import sys
import threading
from collections import Counter
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest
from Clients.benchmarking import HAS_POSTGRESQL, folder_on_disk, run_suite
from Harness import ROOT
from Harness.checks import check
from lib.cluster import HOST, ClusterError
from suites import http_load, latency_chart, national, national_phases, spine_people, stores
from suites.national_cluster import NationalCluster
from suites.national_requests import MIX, SCOPES, STEPS, National, Written
from suites.open_load import Sender, Target
from suites.spine_requests import checked

TINY = ["--quick", "--sizes", "100,1000", "--rate", "20"]


@pytest.fixture
def folder():
    yield from folder_on_disk()


@contextmanager
def serving(respond):
    """The port of a server that echoes the path with the status `respond(path)`, or hangs up if that is None."""
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            if (status := respond(self.path)) is None:
                self.close_connection = True
                return
            self.wfile.write(f"HTTP/1.1 {status} -\r\nContent-Length: {len(self.path)}\r\n\r\n{self.path}".encode())

    with ThreadingHTTPServer((HOST, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


def exchange(responders, count, rate, connections, events=()):
    with ExitStack() as stack:
        ports = [stack.enter_context(serving(respond)) for respond in responders]
        sender = stack.enter_context(Sender(Target(ports, None, lambda port: True), connections))
        run = sender.send([http_load.encode("GET", f"/{index}", {}) for index in range(count)], rate, events)
    assert [(each.status, each.body) for each in run.responses] == [(200, b"/%d" % index) for index in range(count)]
    return run


def test_requests_are_sent_while_earlier_ones_wait():
    all_arrived = threading.Barrier(4, timeout=60)
    assert not exchange([lambda path: all_arrived.wait() * 0 + 200], 4, 100, connections=4).retries


def test_latency_counts_from_when_a_request_was_due():
    """With one connection, a stall of the first request keeps the others from being sent."""
    resumed = threading.Event()
    run = exchange([lambda path: resumed.wait(60) and 200], 10, 100, connections=1, events=[(0.3, resumed.set)])
    assert all(index / 100 + response.seconds >= 0.3 for index, response in enumerate(run.responses)), run.responses


def test_refusals_and_lost_connections_are_retried():
    statuses = iter([503, None, 504, None])
    run = exchange([lambda path: next(statuses, 200)], 6, math.inf, connections=1)
    assert run.retries == {"status 503": 1, "status 504": 1, "connection lost": 2}


def test_the_mix_has_the_stated_shares(folder):
    shares = Counter()
    for kind in National(spine_people.population(1), 100, {}, folder).kinds(3)[100:200]:
        shares[kind if kind == "PDS update" else kind[:3].replace("NRL", "SCR")] += 1
    assert shares == {"PDS": 55, "PDS update": 5, "EPS": 20, "SCR": 10, "FHI": 10}


def test_no_prescription_has_two_steps_in_one_phase(folder):
    workload, phases = National(spine_people.population(1), 500, dict.fromkeys(SCOPES, "token"), folder), []
    workload.seed(phases.append)
    for kinds in (workload.kinds(2), ["EPS claim"] * 30, workload.kinds(5), ["EPS order"] * 9, workload.kinds(1)):
        phases.append(workload.phase(kinds, phases.append))
    steps = {}
    for phase in phases:
        sent = [(re.search(rb"\w{6}-Y05868-[\w+]{6}", each.encoded)[0], each.encoded.split()[1])
                for each in phase if each.encoded.startswith(b"POST /fhir-")]
        assert len(dict(sent)) == len(sent)
        for prescription, path in sent:
            steps.setdefault(prescription, []).append(path)
    whole = max(steps.values(), key=len)
    assert len(set(whole)) == len(STEPS) and all(paths == whole[:len(paths)] for paths in steps.values())
    with pytest.raises(ClusterError, match="501 of \"PDS update\" for 500 patients"):
        workload.phase(["PDS update"] * 501, phases.append)


def test_a_read_may_miss_only_the_writes_of_its_own_phase():
    written = Written()
    written.add(1, "old")
    written.add(1, "last")
    written.settle()
    written.add(1, "new")
    assert [written.is_latest(1, value) for value in ("old", "last", "new", None)] == [False, True, True, False]
    assert written.is_all(1, ["old", "last"]) and written.is_all(1, ["new", "old", "last"])
    assert not any(written.is_all(1, values) for values in (["old", "new"], ["old", "last", "other"], ["old", "last", "last"]))


@pytest.mark.parametrize("capacity", [70, 310, 1000])
def test_the_search_brackets_the_highest_rate(capacity):
    steps = national_phases.search_rates(lambda rate: {"holds": rate <= capacity}, {"rate": 300, "holds": capacity >= 300}, 8)
    held, failed = ([step["rate"] for step in steps if step["holds"] == holds] for holds in (True, False))
    assert held[-1] <= capacity < failed[0] < 1.11 * held[-1], steps


def test_a_rate_does_not_hold_only_because_the_queues_start_empty(monkeypatch):
    """Above 400 a second, a backlog adds 30 ms a second: it passes the limit of 250 ms only after the fifth second."""
    def measure_mix(rate, lead_in, seconds):
        return national_phases.Window(["PDS read"], [0.03 * (lead_in + seconds) * (rate > 400)], [0], 0, 1, 0, 0, 0)

    subject = national_phases.Subject(None, None, None, steady=[measure_mix(300, 5, 15)])
    monkeypatch.setattr(subject, "measure_mix", measure_mix)
    assert 360 < subject.find_highest_rate(300, lead_in=5, seconds=5, steps_max=8)["rate"] <= 400


def test_a_compaction_is_not_the_cost_of_a_kind(monkeypatch):
    subject = national_phases.Subject(None, SimpleNamespace(size=1000), None)
    rounds = iter([dict.fromkeys(MIX, 0.2) | {"SCR read": 18.0}, dict.fromkeys(MIX, 0.3), dict.fromkeys(MIX, 0.1)])
    monkeypatch.setattr(subject, "cpu_of_kinds", lambda *_: next(rounds))
    kinds = subject.measure_kinds(rate=100, seconds=1, rounds=3, idle_cores=0)
    assert {kind: round(figures["cpu_us"]) for kind, figures in kinds.items()} == dict.fromkeys(MIX, 2000) | {"SCR read": 3000}


def test_a_background_job_is_not_idle_work(monkeypatch):
    rounds = iter([[0.33, 0.08], [0.2, 0.07], [0.07, 0.08], [0.06, 0.09], [0.07, 0.5]])
    monkeypatch.setattr(national, "idle_round", lambda _: next(rounds))
    assert national.idle_cores([], national.PLAN.idle_rounds) == [0.07, 0.08]


def test_saturated_rounds_take_turns_and_leave_out_the_warm_up():
    def subject(name, rate):
        def saturate(count):
            cpu = 1 if name not in dict(turns) else 0.002
            turns.append((name, count))
            return national_phases.SaturatedRound(count, 0, count / rate, count * cpu, 0, 0)

        return SimpleNamespace(saturate=saturate)

    turns = []
    figures = national.measure_saturated(national.PLAN, [subject("small", 800), subject("large", 500)])
    assert [(each["rate"], each["cpu_us"], each["requests"]) for each in figures] == [(800, 2000, 12_000), (500, 2000, 7_500)]
    assert [name for name, _ in turns[2:6]] == ["small", "large", "large", "small"]


def test_the_limit_is_named():
    def limit(generator, late, machine):
        return national_phases.limit_of({"generator_cores": generator, "generator_late_p99_ms": late,
                                         "machine_cores": machine, "cores_used_by_others": 0}, 2).split(",")[0]

    assert [limit(0.95, 1, 2), limit(0.3, 200, 2), limit(0.3, 1, 1.9), limit(0.3, 1, 1)] == [
        "the generator", "the generator", "the machine's 2 cores", "the servers"]


def test_the_chart_has_a_stall_at_its_event():
    samples = [(index / 100, 1 if index == 525 else 0.001) for index in range(1000)]
    chart = ElementTree.fromstring(latency_chart.svg([latency_chart.Timeline("a <title>", [samples], [(5.25, "lost")]).panel()]))
    p50, p99 = ([tuple(map(float, point.split(","))) for point in line.get("points").split()]
                for line in chart.findall(".//{*}polyline"))
    mark, = [path.get("d") for path in chart.findall(".//{*}path") if path.get("stroke-dasharray")]
    (x, y), = set(p99) - set(p50)
    assert mark.startswith(f"M{x:.1f} ") and y < p50[0][1]
    assert {"a <title>", "lost", "1,000 ms"} <= {text.text for text in chart.findall(".//{*}text")}


@pytest.mark.full
def test_a_wrong_response_fails_the_run(binaries, folder):
    """The run expects other postcodes than it has loaded. To save time, it sends the mix as soon as it has loaded."""
    script = ("import bench, suites.spine_people as people; "
              "people.Population.postcode = lambda self, person: 'ZZ9 9ZZ'; "
              "import suites.national as suite; suite.NationalCluster.protect = lambda self: None; "
              "suite.prepare = lambda subject, prepare=suite.prepare: (prepare(subject), subject.run_mix(20, 1)); "
              "bench.main()")
    result = subprocess.run(
        [sys.executable, "-c", script, "national", "--bin", binaries, "--dir", folder / "data", "--results", folder / "lines",
         "--rest-share", "0.3", "--no-postgresql", *TINY], cwd=ROOT / "Benchmarks", capture_output=True, text=True, timeout=500, check=False)
    assert result.returncode == 1 and "wrong response to GET /personal-demographics" in result.stderr, result
    assert not (folder / "lines").read_text() and not list((folder / "data").iterdir())


@pytest.mark.full
def test_every_check_can_fail(binaries, folder, monkeypatch):
    monkeypatch.setattr(stores, "REST_SHARE", 0.3)
    cluster, clean = NationalCluster(folder / "source", binaries), None
    subject = national_phases.Subject(cluster, National(spine_people.population(1), 600, cluster.tokens, cluster.prescribers), cluster.cpu)
    try:
        national.prepare(subject)
        with check("each kind rejects the response to another patient's request, or a warning in place of an acceptance"):
            for kind in MIX:
                requests = subject.workload.phase([kind] * 8, subject.send)
                with Sender(cluster.target, 1) as sender:
                    responses = sender.send([each.encoded for each in requests], math.inf).responses
                bodies = checked(requests, responses)
                if "issue" in bodies[0]:
                    other = {"issue": [*bodies[0]["issue"], {"severity": "warning", "code": "business-rule"}]}
                else:
                    other = next(body for request, body in zip(requests[1:], bodies[1:])
                                 if kind in STEPS or request.person != requests[0].person)
                with pytest.raises(ClusterError, match="wrong response"):
                    checked(requests[:1], [http_load.Response(responses[0].status, json.dumps(other).encode(), 0)])
        with check("a restore that lacks a write is noticed"):
            cluster.wait_archived()
            clean = NationalCluster(folder / "clean", binaries)
            clean.restore(cluster)
            assert clean.compare_with(cluster) > 600
            subject.send(subject.workload.phase(["PDS update"], subject.send))
            with pytest.raises(ClusterError, match="the restore differs"):
                clean.compare_with(cluster)
            clean.kill()
        for words, protection in ((["auth", "record-policy", "off"], "the record policy"), (["backup", "disable"], "the archive"),
                                  (["audit", "set", "writes", "--keyspace", "fhir-pds"], "auditing of reads"),
                                  (["auth", "disable"], "JWTs")):
            with check(f"a cluster without {protection} is refused"):
                cluster.root.ok(*words)
                sent, entries = subject.sent, cluster.audit_entries()
                subject.run_mix(50, 1)
                with pytest.raises(ClusterError, match=f"needs {protection},"):
                    cluster.verify_protections(subject.sent - sent, entries, subject.last_read)
    finally:
        for each in filter(None, (cluster, clean)):
            each.kill()


@pytest.mark.full
def test_a_tiny_run_measures_every_figure(binaries, folder):
    result = run_suite("national", binaries, folder, *TINY, *["--no-postgresql"] * (not HAS_POSTGRESQL))
    assert result.returncode == 0, result.stdout[-2000:] + result.stderr[-2000:]
    small, large, *peers = map(json.loads, (folder / "lines").read_text().splitlines())
    assert (small["patients"], large["patients"]) == (100, 1000)
    assert [(peer["case"], peer["requests"], peer["cpu_us"] > 0) for peer in peers] == [("postgresql", 100, True)] * HAS_POSTGRESQL
    for own in (small, large):
        assert own["requests"] == 100 and own["cpu_us"] > 0 and 0 < own["p50_ms"] <= own["p99_ms"], own
        assert len(own["protections"]) == 8, own
        assert own["saturated"]["rate"] > 0 and own["saturated"]["cpu_us"] > 0, own
    assert list(large["kinds"]) == list(MIX) and len(large["highest"]["steps"]) > 1, large
    assert large["fuzzy"]["first_percent_by_kind"]["transposed"] == 100 and large["state_bytes"] > 0, large
    assert large["restore"]["keys_compared"] > 1000 and large["restore"]["reads_checked"] > 0, large
    assert "CPU of a request at 10 times the population" in result.stdout, result.stdout
    labels = " ".join(ElementTree.parse(folder / "lines.latency.svg").getroot().itertext())
    assert len(re.findall(r"zone z\d lost|zone z\d back|restore, \d+ s", labels)) == 3, labels
    assert not list((folder / "data").iterdir())
