"""docs/examples/prescriptions: its unit tests, its command line on three nodes, and releases that race a leader's death."""

import codecs
import re
import shlex
import signal

import pytest
from Clients.example_support import PACKAGE, can_hide_rocksdb, run, staged, swift, without_rocksdb
from Harness import ROOT
from Harness.checks import check
from lib import etcd, processes

EXAMPLE = ROOT / "docs/examples/prescriptions"
PUBLISHED = ROOT.parent / "shared/nhs/eps"
SAMPLE_ID = "000001-Y99999-000001"
PHARMACIES = ("FA001", "FB002")
# Each pharmacy runs one process per lane, and both release the lane's prescriptions in the same order.
LANES, PER_LANE = 4, 150
REFUSED, INVALID_FILE, CLUSTER_ERROR, USAGE = 1, 2, 3, 64


class Service:
    """The example's command line, on a cluster."""

    def __init__(self, program, cluster, folder):
        self.program, self.cluster, self.folder = program, cluster, folder
        self.files = 0

    def command(self, verb, *words, first=0):
        addresses = self.cluster.endpoints[first:] + self.cluster.endpoints[:first]
        return [self.program, verb, "--endpoints", ",".join(addresses), *words]

    def lines(self, verb, *words, status=0):
        result = run(*self.command(verb, *words), cwd=EXAMPLE)
        assert result.returncode == status, (result.returncode, result.stdout[-1500:], result.stderr[-1500:])
        return (result.stdout + result.stderr).splitlines()

    def outcomes(self, *files, status=0):
        """The lines of `send`, without the prescription IDs."""
        return [line.split(" ", 1)[1] for line in self.lines("send", *files, status=status)]

    def save(self, content):
        self.files += 1
        path = self.folder / f"{self.files}.json"
        path.write_bytes(content)
        return path

    def edited(self, path, edits):
        text = path.read_text()
        for old, new in edits.items():
            assert old in text, (path, old)
            text = text.replace(old, new)
        return self.save(text.encode())

    def sample(self, name, prescription, edits=None):
        return self.edited(EXAMPLE / f"Messages/{name}.json", {SAMPLE_ID: prescription} | (edits or {}))


@pytest.fixture(scope="module")
def hidden(module_folder):
    """The command prefix that hides RocksDB, where that is permitted. The example is staged and built meanwhile."""
    with staged(EXAMPLE):
        prefix = without_rocksdb(module_folder / "whiteouts") if can_hide_rocksdb() else []
        # Outside the check, whose time limit is too short for a build beside other tests.
        build = swift(prefix, "build", "--build-tests")
        with check("the package and its tests build"):
            assert build.returncode == 0, (build.stdout + build.stderr)[-3000:]
        yield prefix


@pytest.fixture
def service(hidden, clusters, folder):
    return Service(PACKAGE / ".build/debug/prescriptions", clusters.serving(), folder)


def test_unit_tests_pass(hidden):
    """Its unit tests pass."""
    tests = swift(hidden, "test", "--skip-build", EPS_MESSAGES=str(PUBLISHED))
    assert tests.returncode == 0, (tests.stdout + tests.stderr)[-3000:]
    for suite in ["LifecycleTests", "RaceTests", "MessageTests"] + ["PublishedMessageTests"] * PUBLISHED.is_dir():
        assert f"Suite {suite} passed" in tests.stdout, f"{suite} did not run"


def test_readme_session(service):
    """The README's session prints what it shows."""
    session = re.search(r"(?ms)^```console\n(.*?)^```", (EXAMPLE / "README.md").read_text())[1]
    steps = [step.splitlines() for step in session.split("$ prescriptions ")[1:]]
    assert len(steps) >= 5, steps
    for command, *printed in steps:
        status = REFUSED if any(" refused: " in line for line in printed) else 0
        found = service.lines(*shlex.split(command), status=status)
        assert found == printed, (command, found)


def test_invalid_files_and_encodings(service):
    """An invalid file stops the whole command; a BOM, CRLF and UTF-16 change nothing."""
    order = service.sample("order", "SAVED")
    for content, cause in ((b"", "is empty"), (order.read_bytes()[:-30], "not valid JSON"),
                           (b" " * (2 << 20), "larger than"), (b"[" * 9999, "nested deeper")):
        bad = service.save(content)
        [line] = service.lines("send", order, bad, status=INVALID_FILE)
        assert str(bad) in line and cause in line, line
    for unreadable in (service.folder / "absent.json", service.folder):
        [line] = service.lines("send", order, unreadable, status=INVALID_FILE)
        assert f"{unreadable}: cannot read" in line, line
    assert "no such prescription" in service.lines("show", "SAVED", status=REFUSED)[0]

    windows = order.read_text().replace("\n", "\r\n").rstrip()
    found = service.outcomes(service.save(codecs.BOM_UTF8 + windows.encode()), service.save(windows.encode("utf-16")), order)
    assert found == ["order accepted: to-be-dispensed"] + ["order repeated: to-be-dispensed"] * 2, found


def test_options(service):
    """--keyspace selects the keyspace, and invalid options are named."""
    service.lines("send", service.sample("order", "LISTED"))
    assert service.lines("list") and not service.lines("list", "--keyspace", "fhir")
    assert "keyspace" in service.lines("list", "--keyspace", "absent", status=CLUSTER_ERROR)[0]
    assert "NHS number" in service.lines("list", "--patient", "9990000019", status=USAGE)[0]
    assert "to-be-dispensed" in service.lines("list", "--status", "lost", status=USAGE)[0]


@pytest.mark.skipif(not PUBLISHED.is_dir(), reason=f"put the NHS's published EPS messages in {PUBLISHED}")
def test_published_messages(service):
    """The published messages order, release, dispense, claim, return, withdraw and cancel."""
    def published(name):
        [path] = PUBLISHED.glob(f"*/{name}-200_OK.json")
        return path

    order, release, dispense, claim, return_, withdraw, gp_order, cancel = map(published, (
        "1-Process-Request-Send", "1-Task-Request-Release", "1-Process-Request-Dispense", "1-Claim-Request",
        "2-Task-Request-Return", "3-Task-Request-Withdraw", "2-Process-Request-Send", "2-Process-Request-Cancel"))
    story = ["order accepted: to-be-dispensed", "release accepted: with-dispenser (VNE51)",
             "dispense accepted: dispensed (VNE51)", "claim accepted: claimed (VNE51)"]
    found = service.outcomes(order, release, dispense, claim, gp_order, dispense)
    assert found == [*story, story[0], "dispense repeated: claimed (VNE51)"], found

    # These three name prescriptions that have no published order, so the earlier messages are edited to match them.
    found = service.outcomes(return_, withdraw, cancel, status=REFUSED)
    assert len(found) == 3 and all("refused: no such prescription" in line for line in found), found

    def moved(prescription, patient):
        number = {"A0548B-A99968-451485": prescription}
        edits = number | {"9449304106": patient}
        withdrawn = {"a22ad970-417c-4b0d-9c18-19a54761b478": "602159ee-1678-41ec-a100-7b3dd04c1d84"}
        return service.edited(order, edits), service.edited(release, number), service.edited(dispense, edits | withdrawn)

    found = service.outcomes(*moved("18B064-A99968-4BCAA3", "9449304289")[:2], return_)
    assert found == [*story[:2], "return accepted: to-be-dispensed"], found
    found = service.outcomes(*moved("C2782B-A99968-4E4E9Z", "9990548609"), withdraw)
    assert found == [*story[:3], "withdraw accepted: with-dispenser (VNE51)"], found
    found = service.outcomes(service.edited(gp_order, {
        "5018BB-A83008-4E5885": "24F5DA-A83008-7EFE6Z", "9990548609": "9449304130",
        "299c610b-f4f1-4eac-a7d7-4fb6b0556e11": "5cb17f5a-11ac-4e18-825f-6470467238b3"}), cancel)
    assert found == [story[0], "cancel accepted: cancelled"], found


def check_race(service):
    cluster = service.cluster
    lanes = [[f"RACE-{lane}-{number}" for number in range(PER_LANE)] for lane in range(LANES)]
    everything = [prescription for lane in lanes for prescription in lane]
    service.lines("send", *(service.sample("order", prescription) for prescription in everything))
    releases = {(pharmacy, prescription): service.sample("release", prescription, {"FA001": pharmacy})
                for pharmacy in PHARMACIES for prescription in everything}

    racers = []
    for number, (lane, pharmacy) in enumerate((lane, pharmacy) for lane in lanes for pharmacy in PHARMACIES):
        # Some racers begin at each node, so the kill breaks both direct and forwarded requests.
        command = service.command("send", *(releases[pharmacy, each] for each in lane), first=number % 3)
        racers.append((pharmacy, service.folder / f"racer-{number}.log", command))
    leader = cluster.leader()
    running = [processes.start_owned(command, log) for _, log, command in racers]

    def progress():
        return [log.read_text().count("\n") for _, log, _ in racers]

    processes.wait_until("a result from every racer", lambda: min(progress()) >= 5, 120, pause=0.002)
    assert etcd.leader_of([leader]), "the leader changed before the kill"
    victim = leader.process
    cluster.kill([leader])
    at_kill = progress()
    assert victim.returncode == -signal.SIGKILL, victim.returncode
    assert max(at_kill) < PER_LANE - 1, f"a racer had finished before the kill: {at_kill}"

    told = {}
    for process, (pharmacy, log, _) in zip(running, racers, strict=True):
        assert process.wait(180) in (0, REFUSED), log.read_text()[-1500:]
        for line in log.read_text().splitlines():
            prescription, outcome = line.split(" ", 1)
            told[pharmacy, prescription] = outcome

    def expected(pharmacy, winner, word):
        return (f"release {word}: with-dispenser ({winner})" if pharmacy == winner
                else f"release refused: the prescription is held by {winner}")

    def holders(*flags):
        return dict(re.findall(r"(?m)^(RACE\S+) with-dispenser \((\w+)\)$", "\n".join(service.lines("list", *flags))))

    winners = holders("--status", "with-dispenser")
    assert sorted(winners) == sorted(everything), len(winners)
    assert set(winners.values()) == set(PHARMACIES), "one pharmacy won every race"
    wrong = {key: told.get(key) for key in releases if told.get(key) != expected(key[0], winners[key[1]], "accepted")}
    assert not wrong, list(wrong.items())[:5]

    cluster.start([leader])
    cluster.wait_serving()
    keys = cluster.ok("get", "--prefix", "--keys-only", "prescription-message/RACE")
    stored = re.findall(r"prescription-message/([^/]+)/(\w+)/release/", keys)
    assert sorted(stored) == sorted(winners.items()), "the stored releases are not the winners'"
    for pharmacy in PHARMACIES:
        assert holders("--holder", pharmacy) == {each: winner for each, winner in winners.items() if winner == pharmacy}
        again = service.outcomes(*(releases[pharmacy, each] for each in everything), status=REFUSED)
        assert again == [expected(pharmacy, winners[each], "repeated") for each in everything]
    wins = {pharmacy: list(winners.values()).count(pharmacy) for pharmacy in PHARMACIES}
    print(f"        killed {leader.name} after {sum(at_kill)} of {len(releases)} releases; wins: {wins}")


def test_releases_race_while_the_leader_is_killed(service):
    with check(f"each of {LANES * PER_LANE} prescriptions has one winner, who is told so, while the leader is killed"):
        check_race(service)


def test_unreachable_cluster(service):
    """An unreachable cluster is a cluster error."""
    service.cluster.stop()
    assert service.lines("send", "Messages/order.json", status=CLUSTER_ERROR)
