"""The program of docs/examples/prescriptions on three nodes. example_test.py builds its package."""

import json
import re
import shlex
import signal

import pytest
from Clients.example_support import run
from Clients.fhir_client_support import program
from Harness import ROOT
from Harness.checks import sized
from lib import etcd, prescriptions, processes
from lib.fhir import Server
from NHS import harness

EXAMPLE = ROOT / "docs/examples/prescriptions"
PUBLISHED = ROOT.parent / "shared/nhs/eps/homecare"
PHARMACIES = ("FA001", "FB002", "FC003")
PATIENT = "9990000018"


class Service:
    """The example's command line, on a cluster."""

    def __init__(self, path, cluster):
        self.path, self.cluster = path, cluster

    def command(self, *words, first=0):
        urls = [node.fhir for node in self.cluster.nodes]
        return [self.path, ",".join(urls[first:] + urls[:first]), *words]

    def lines(self, *words, status=0):
        result = run(*self.command(*words))
        assert result.returncode == status, (result.returncode, result.stdout[-1500:], result.stderr[-1500:])
        return (result.stdout + result.stderr).splitlines()


@pytest.fixture(scope="module")
def service(binaries, module_clusters, module_folder):
    cluster = harness.start(module_clusters, nodes=3)
    return Service(program(binaries, module_folder, "prescriptions"), cluster)


def test_readme_session(service):
    """The README's session prints what it shows, with the IDs that the orders get."""
    session = re.search(r"(?ms)^```console\n(.*?)^```", (EXAMPLE / "README.md").read_text())[1]
    steps = [step.splitlines() for step in session.split("$ prescriptions $FHIR ")[1:]]
    assert len(steps) >= 5, steps
    ids = {}
    for command, *printed in steps:
        found = service.lines(*(ids.get(word, word) for word in shlex.split(command)))
        if command.startswith("order"):
            [ids[printed[0]]] = found
        assert found == [" ".join(ids.get(word, word) for word in line.split(" ")) for line in printed], command


def test_errors_name_their_cause(service, folder):
    (folder / "cut.json").write_text('{"resourceType": "Bun')
    assert "not valid JSON" in service.lines("send", folder / "cut.json", status=1)[0]
    assert "not a valid NHS number" in service.lines("order", "Y99999", "9990000019", status=1)[0]
    assert "usage" in service.lines("order", "Y99999", status=1)[0]


@pytest.mark.skipif(not PUBLISHED.is_dir(), reason=f"put the NHS's published EPS messages in {PUBLISHED}")
def test_a_published_order(service):
    order = PUBLISHED / "1-Process-Request-Send-200_OK.json"
    assert json.loads(service.lines("send", order)[0])["issue"][0]["severity"] == "information"
    assert "DUPLICATE_PRESCRIPTION_ID" in service.lines("send", order, status=1)[0]
    assert service.lines("track", "A0548B-A99968-451485") == ["A99968 to be dispensed"]


def test_pharmacies_race_while_the_leader_is_killed(service, folder):
    """Each prescription is dispensed and claimed once, by the one pharmacy that was told so."""
    cluster = service.cluster
    ids = [prescriptions.prescription_id(serial, "Y99999") for serial in range(sized(30, 200))]
    server = Server(cluster.nodes[0].fhir.removesuffix("/fhir"))
    for each in ids:
        order = prescriptions.Prescription(each, PATIENT).order()
        assert server.post(prescriptions.PRESCRIBE[1:], order, **{"X-Request-ID": prescriptions.new_id()}).status == 200

    # Each pharmacy begins at another node, so the kill breaks both direct and forwarded requests.
    logs = {pharmacy: folder / f"{pharmacy}.log" for pharmacy in PHARMACIES}
    leader = cluster.leader("fhir")
    racers = [processes.start_owned(service.command("dispense", pharmacy, *ids, first=first), logs[pharmacy])
              for first, pharmacy in enumerate(PHARMACIES)]

    def progress():
        return [log.read_text().count("\n") for log in logs.values()]

    processes.wait_until("a result from every pharmacy", lambda: min(progress()) >= 1, 120, pause=0.002)
    assert etcd.leader_of([leader], keyspace="fhir"), "the leader changed before the kill"
    victim = leader.process
    cluster.kill([leader])
    assert victim.returncode == -signal.SIGKILL and max(progress()) < len(ids), progress()

    winners = {each: [] for each in ids}
    for process, (pharmacy, log) in zip(racers, logs.items(), strict=True):
        assert process.wait(180) == 0, log.read_text()[-1500:]
        for each, line in zip(ids, log.read_text().splitlines(), strict=True):
            if line.startswith(f"{each} dispensed: "):
                winners[each].append(pharmacy)
            else:
                assert line in (f"{each} refused: PRESCRIPTION_WITH_ANOTHER_DISPENSER", f"{each} refused: PRESCRIPTION_DISPENSED")
    assert all(len(told) == 1 for told in winners.values()), winners
    assert len({winner for [winner] in winners.values()}) > 1, "one pharmacy won every race"
    for each, [winner] in winners.items():
        assert service.lines("track", each) == ["Y99999 to be dispensed", f"{winner} with dispenser", f"{winner} dispensed", f"{winner} claimed"]
    cluster.serve([leader])
