"""Power loss of all nodes at once, under load: nothing acknowledged may be missing.

Each of three nodes keeps its data on a file system of its own that keeps only what was synced
(powerloss/lossyfs.c). Writers put, delete and transact through every node and note what was
acknowledged. At a random moment the power fails everywhere; the cluster restarts on what survived
and everything is read back through every node. In the last round the disks acknowledge syncs and do
nothing from the start of the load on, as if sync were switched off. The power loss then takes every
write of that round, and the comparison has to report the loss through every node.

encrypted: with encryption at rest, and a key rotation shortly before each loss.
etcd: the same on Debian's etcd, to try the test itself, on disks that sync names with files: etcd 3.4 leans on that.
"""

import collections
import contextlib
import json
import os
import random
import signal
import threading
import time
from pathlib import Path

import grpc
import pytest
from Durability.lossycluster import LossyCluster
from Harness.checks import check, is_full
from lib import etcd, fhir, processes
from lib.cluster import ClusterError

ETCD = Path("/usr/bin/etcd")
ROUNDS = 3
WRITERS = 8
BULK_WRITERS = 1  # of them; its values fill memtables and log segments
KEYS_PER_WRITER = 40
LOAD_SECONDS = (1.5, 5.0)
ROTATION_SECONDS = 1.5  # at most, from a key rotation to the loss of power
WRITES_MIN = 20  # acknowledged before the power fails, however slow the machine
WAIT_SECONDS = 120
MARKER = b"marker"  # written once, with syncs switched off
PAGE = 100  # of values up to 100 KB


def value_of(key, number):
    """The value of the `number`th write of a key, the same each time: 100 bytes to 100 KB, or up to
    1 MB when the key says bulk."""
    chance = random.Random(f"{key}#{number}")
    size = 1_000_000 if b"bulk" in key else chance.choice(
        [100, 300, 1000, 1000, 4000, 16000, 100000])
    return b"%s#%d#" % (key, number) + chance.randbytes(chance.randrange(size // 2, size))


class Expected:
    """What may be read of each key: its last acknowledged state or, after an outcome that is not
    known, the attempted one. A key with such an outcome is not written again.

    A state is the number of a write; None stands for a key that is absent.
    """

    def __init__(self):
        self.acknowledged = {}
        self.unknown = {}
        self.pairs = []  # keys written together by a transaction
        self.count = 0
        self.lock = threading.Lock()

    def states(self, key):
        states = {self.acknowledged.get(key)}
        if key in self.unknown:
            states.add(self.unknown[key])
        return states

    def problems(self, found):
        """What is wrong with `found` (key → value), the first few in words."""
        wrong = []
        for key in sorted(self.acknowledged.keys() | self.unknown.keys()):
            allowed = {None if n is None else value_of(key, n) for n in self.states(key)}
            if found.get(key) not in allowed:
                wrong.append(f"{key.decode()}: read {brief(found.get(key))}, "
                             f"may be {sorted(map(brief, allowed))}")
        for key in found.keys() - self.acknowledged.keys() - self.unknown.keys():
            wrong.append(f"{key.decode()} was never written")
        for first, second in self.pairs:
            numbers = [None if found.get(key) is None else found[key].split(b"#")[1]
                       for key in (first, second)]
            if numbers[0] != numbers[1]:
                wrong.append(f"half a transaction: {first.decode()} and {second.decode()} "
                             f"hold writes {numbers}")
        return wrong


def brief(value):
    return "nothing" if value is None else f"write {value[:40].split(b'#')[1].decode()}"


class Writer(threading.Thread):
    """Writes keys of its own, one after the other, through one node, until told to stop."""

    def __init__(self, number, round_number, endpoint, expected, chance, stop):
        super().__init__(daemon=True)
        self.prefix = b"r%d/w%d" % (round_number, number)
        self.client = etcd.Client(endpoint)
        self.expected, self.chance, self.stop = expected, chance, stop
        self.names = [b"%d" % i for i in range(KEYS_PER_WRITER)]
        if number < BULK_WRITERS:
            self.names = [b"bulk"]
        self.number = 0

    def run(self):
        while not self.stop.is_set():
            self.number += 1
            name = self.chance.choice(self.names)
            kind = self.chance.choice(["put"] * 6 + ["pair"] * 2 + ["delete"])
            if kind == "pair":
                keys = [self.prefix + b"/pair/" + name + side for side in (b"a", b"b")]
                if keys not in self.expected.pairs:
                    with self.expected.lock:
                        self.expected.pairs.append(keys)
            else:
                keys = [self.prefix + b"/" + name]
            after = None if kind == "delete" else self.number
            try:
                if kind == "put":
                    self.client.put(keys[0], value_of(keys[0], self.number), timeout=3)
                elif kind == "delete":
                    self.client.delete(keys[0], timeout=3)
                else:
                    self.client.txn(success=[
                        {"request_put": {"key": key, "value": value_of(key, self.number)}}
                        for key in keys], timeout=3)
            except grpc.RpcError:
                with self.expected.lock:
                    for key in keys:
                        self.expected.unknown[key] = after
                self.names.remove(name)
                self.names.append(name + b"'")
                self.stop.wait(0.05)
                continue
            with self.expected.lock:
                self.expected.count += 1
                for key in keys:
                    self.expected.acknowledged[key] = after
        self.client.close()


class Records(threading.Thread):
    """Transactions of three FHIR patients each, with ids of its choice; all or none may be there."""

    def __init__(self, round_number, base, stop):
        super().__init__(daemon=True)
        self.prefix, self.stop = f"power-{round_number}", stop
        self.server = fhir.Server(base, timeout=3)
        self.acknowledged, self.attempted = [], 0

    def ids(self, number):
        return [f"{self.prefix}-{number}-{k}" for k in range(3)]

    @staticmethod
    def patient(name):
        return {"resourceType": "Patient", "id": name, "name": [{"family": name}],
                "text": {"status": "generated", "div": '<div xmlns="http://www.w3.org/1999/xhtml">'
                         + name * 40 + "</div>"}}

    def run(self):
        while not self.stop.is_set():
            number = self.attempted
            self.attempted += 1
            entries = [{"resource": self.patient(name),
                        "request": {"method": "PUT", "url": f"Patient/{name}"}}
                       for name in self.ids(number)]
            try:
                answer = self.server.post(
                    "", {"resourceType": "Bundle", "type": "transaction", "entry": entries})
                if answer.status == 200:
                    self.acknowledged.append(number)
            except OSError:
                self.stop.wait(0.05)

    def problems(self, base):
        wrong = []
        server = fhir.Server(base)
        for number in range(self.attempted):
            present = []
            for name in self.ids(number):
                answer = server.get(f"Patient/{name}")
                if answer.status == 200:
                    body = json.loads(answer.body)
                    body.pop("meta", None)
                    if body != self.patient(name):
                        wrong.append(f"Patient/{name} reads back changed")
                    present.append(name)
                elif answer.status != 404:
                    wrong.append(f"Patient/{name}: status {answer.status}")
            if len(present) != 3 and (present or number in self.acknowledged):
                wrong.append(f"FHIR transaction {self.prefix}-{number} "
                             f"({'ac' if number in self.acknowledged else 'not ac'}knowledged): "
                             f"{len(present)} of its 3 patients are there")
        return wrong


class Trial:
    """A cluster on three disks."""

    def __init__(self, folder, server, seed, encrypted=False):
        self.chance = random.Random(seed)
        self.key = folder / "key" if encrypted else None
        self.previous_key = folder / "previous-key"
        flags = []
        if encrypted:
            self.key.write_bytes(self.chance.randbytes(32))
            flags = ["--encryption-key-file", self.key, "--encryption-previous-key-file", self.previous_key]
        self.cluster = LossyCluster(folder, server, self.chance, flags=flags)
        self.expected = Expected()
        self.records = []

    def rotate_key(self):
        """Returns at a random moment of the rotation or of the re-encryption that follows it."""
        self.key.replace(self.previous_key)
        self.key.write_bytes(self.chance.randbytes(32))
        for node in self.cluster.nodes:
            os.kill(node.pid, signal.SIGHUP)
        time.sleep(ROTATION_SECONDS * self.chance.random() ** 3)

    def load(self, round_number, seconds, rotates=False):
        """Load for some seconds, ended by the loss of power."""
        stop = threading.Event()
        writers = [
            Writer(i, round_number, self.cluster.nodes[i % 3].endpoint, self.expected,
                   random.Random(self.chance.random()), stop) for i in range(WRITERS)]
        if not self.cluster.is_etcd:
            self.records.append(Records(round_number, self.cluster.nodes[round_number % 3].fhir,
                                        stop))
            writers.append(self.records[-1])
        before = self.expected.count
        for writer in writers:
            writer.start()
        try:
            time.sleep(seconds)
            processes.wait_until(f"{WRITES_MIN} acknowledged writes",
                                 lambda: self.expected.count >= before + WRITES_MIN, WAIT_SECONDS)
            if rotates:
                self.rotate_key()
            said = self.cluster.power_loss()
        finally:
            stop.set()
        if stuck := processes.join_all(writers, WAIT_SECONDS):
            raise TimeoutError(f"writers did not end: {stuck}")
        return self.expected.count - before, said

    def write_marker(self):
        """An acknowledged write that no later operation overwrites or deletes."""
        def put():
            with contextlib.closing(etcd.Client(self.cluster.nodes[0].endpoint)) as client, \
                    contextlib.suppress(grpc.RpcError):
                return client.put(MARKER, value_of(MARKER, 1))

        processes.wait_until("writing the marker", put, WAIT_SECONDS)
        self.expected.acknowledged[MARKER] = 1

    def files(self):
        """How many files of each kind the nodes hold: shows that segments and tables came to be."""
        kinds = collections.Counter(
            path.suffix for disk in self.cluster.disks.values()
            for path in disk.mount_point.rglob("*.*"))
        return ", ".join(f"{count} {kind}" for kind, count in sorted(kinds.items()))

    def problems(self):
        wrong = []
        for node in self.cluster.nodes:
            client = etcd.Client(node.endpoint)
            found = {kv["key"]: kv["value"] for kv in client.all(page=PAGE)}
            client.close()
            wrong += [f"through {node.name}: {line}" for line in self.expected.problems(found)]
        for i, records in enumerate(self.records):
            wrong += records.problems(self.cluster.nodes[i % 3].fhir)
        return wrong


@pytest.fixture(params=["plain", "encrypted", pytest.param("etcd", marks=[
    pytest.mark.full, pytest.mark.skipif(not ETCD.exists(), reason="install etcd-server")])])
def trial(request, needs_lossyfs, folder, binaries, seed):
    made = Trial(folder, ETCD if request.param == "etcd" else binaries / "spined", seed, request.param == "encrypted")
    yield made
    made.cluster.end()


def test_a_power_loss_takes_nothing_acknowledged(trial):
    short = [1] if trial.key else [2, ROUNDS + 1]
    for number in range(1, ROUNDS + 2) if is_full() else short:
        lie = number > ROUNDS
        name = f"round {number}: " + ("with sync switched off, losses are found" if lie
                                      else "nothing acknowledged is missing, nothing is half there")
        with check(name):
            trial.cluster.mount()
            trial.cluster.start()
            trial.cluster.wait_serving()
            if lie:
                trial.cluster.lie_about_sync()
                trial.write_marker()
            seconds = trial.chance.uniform(*LOAD_SECONDS)
            count, said = trial.load(number, seconds, rotates=bool(trial.key) and not lie)
            print(f"        power lost after {seconds:.1f} s and {count} acknowledged writes")
            for line in said:
                print(f"        {line}")
            wrong = after_restart(trial, restart_twice=not lie and number % 2 == 0)
            if lie:
                for node in trial.cluster.nodes:
                    lost = f"through {node.name}: {MARKER.decode()}: read nothing"
                    assert any(line.startswith(lost) for line in wrong), \
                        f"the lost marker is not reported through {node.name}: {wrong[:3]}"
                print(f"        found {len(wrong)}, as it should; the first: {wrong[0]}")
            else:
                assert not wrong, f"{len(wrong)} problems:\n" + "\n".join(wrong[:10])
                print(f"        on disk: {trial.files()}")
                trial.cluster.power_loss()  # idle, so that the next start replays the log again


def after_restart(trial, restart_twice):
    """Restarts on what survived and compares; with `restart_twice` the power fails again before
    the cluster has come up."""
    trial.cluster.mount()
    trial.cluster.start()
    if restart_twice:
        time.sleep(trial.chance.uniform(0, 1.5))
        trial.cluster.power_loss()
        trial.cluster.mount()
        trial.cluster.start()
    try:
        trial.cluster.wait_serving()
    except ClusterError as error:
        return [f"the cluster does not come back: {error}"]
    return trial.problems()
