"""Data moves between Debian 12 and 13, whose RocksDB versions differ (docs/operations/install.md).

The host is Debian 12, and its programs stand for that release. Those of Debian 13 run in chroots.
"""

import json
import os
import random
import re
import shutil
from contextlib import suppress
from functools import partial

import grpc
import pytest
from Durability.nodes import INSTALLED, KEPT, metric, segments
from Harness import ROOT
from Harness.checks import check
from Harness.cluster import log
from lib import backups, fhir, processes, recovery
from Package.roots import HOST, Root, build_package, run, runbook

pytestmark = [pytest.mark.root, pytest.mark.online,
              pytest.mark.skipif(HOST != "12" or not shutil.which("mmdebstrap"), reason="needs Debian 12 with mmdebstrap")]

TESTS = "spine-record-storePackageTests"
PATIENCE = 240


def in_13(directory, *command):
    return run(ROOT / "Cluster/in-debian.sh", "13", directory, *command, timeout=1800)


@pytest.fixture(scope="module")
def builds(binaries, pytestconfig, module_folder):
    """The build that has the unit tests, and the same linked for Debian 13."""
    built = pytestconfig.option.simulator.resolve().parent if pytestconfig.option.simulator else binaries
    in_13(module_folder, ROOT / "Cluster/relink.sh", built, module_folder / "linked", TESTS, "storage-damage")
    return built, module_folder / "linked"


def test_the_storage_engine_passes_its_unit_tests(builds, module_folder):
    """the storage engine passes its unit tests with RocksDB 9.10"""
    program = builds[1] / f"{TESTS}.xctest"
    assert "librocksdb.so.9.10" in run("objdump", "-p", program)
    said = in_13(module_folder, program, "--testing-library", "swift-testing", "--filter", r"^StorageEngineTests\.")
    assert "Suite DamagedLevelTests passed" in said


@pytest.fixture(scope="module")
def movers(builds, module_folder):
    """For each release, a function that runs moves.cc."""
    runners = (run, lambda *words: in_13(module_folder, *words))
    for debian, runner, build in zip((12, 13), runners, builds, strict=True):
        runner("clang++", "-std=c++17", "-O1", "-I", ROOT / "Sources/Platform/RocksDBShim/include", ROOT / "Tests/Process/Package/moves.cc",
               *build.glob("RocksDBShim.build/*.o"), "-lrocksdb", "-lcrypto", "-o", module_folder / f"moves-{debian}")
    return dict(zip((12, 13), runners, strict=True))


@pytest.mark.parametrize("kind", ["plain", "encrypted"])
def test_a_store_moves_in_the_middle_of_compactions(movers, module_folder, seed, kind):
    """a store with range deletions and ingested files keeps its rows, whichever version stops or opens it"""
    for number, debian in enumerate((13, 12, 13, 13, 12, 13, 12)):
        movers[debian](module_folder / f"moves-{debian}", module_folder / kind, seed, number, *([kind] if kind == "encrypted" else []))
        if (number, kind) == (0, "plain"):
            (manifest,) = (module_folder / kind).glob("MANIFEST-*")
            assert re.search(rb"1\d{6}k*\x1a", manifest.read_bytes()), "9.10 has not written the key type that 7.8 does not know"


@pytest.fixture(scope="module")
def upgraded(binaries, module_folder):
    """A root of Debian 12 with the package, which has followed the manual to Debian 13."""
    module_folder.chmod(0o755)  # apt downloads as the user _apt
    root = Root(module_folder / "upgraded")
    root.create("12")
    for debian in ("12", "13"):
        build_package(binaries, root.path / "root/dist", debian)
    serve = """spined --config-file /etc/spine/spined.yaml & trap 'kill $!; wait $!' EXIT
               for try in $(seq 240); do spinectl put ready yes && break; sleep 1; done;"""
    root.shell("cd /root; apt-get update; apt-get install -y --no-install-recommends ./dist/*+deb12_*.deb", online=True)
    root.shell(f"{serve} spinectl put greeting hello")
    # There is no systemd in a chroot.
    root.shell("cd /root; systemctl() { :; }; echo 'APT::Get::Assume-Yes true;' >/etc/apt/apt.conf.d/yes\n"
               + runbook("From Debian 12 to 13")[0], online=True)
    assert "librocksdb.so.9.10" in root.shell("grep -x VERSION_CODENAME=trixie /etc/os-release; ldd /usr/bin/spined")
    assert "hello" in root.shell(f"{serve} spinectl get greeting")
    return root


class Systems:
    """Makes clusters whose members run on either release, and change it at a restart."""

    def __init__(self, clusters, root, flags):
        self.clusters, self.flags, self.on_13 = clusters, flags, set()
        self.enter = ["unshare", "--mount", "sh", "-ec",
                      'mkdir -p "$0$1"; mount --bind "$1" "$0$1"; mount -t proc proc "$0/proc"; shift; exec chroot "$0" "$@"',
                      root.path, clusters.folder]

    def wrap(self, node):
        # The host's program follows these words, and the package's takes its place.
        return [*self.enter, "sh", "-c", 'exec /usr/bin/spined "$@"'] if node.folder in self.on_13 else []

    def start(self, *releases):
        cluster = self.clusters.new(nodes=len(releases), wrap=self.wrap, flags=self.flags)
        self.on_13 |= {node.folder for node, debian in zip(cluster.nodes, releases, strict=True) if debian == 13}
        return cluster.serve()

    def switch(self, cluster, node):
        """Starts a stopped member on the other release."""
        self.on_13 ^= {node.folder}
        cluster.serve([node])
        with open(f"/proc/{node.pid}/maps") as libraries:
            assert f"librocksdb.so.{'9.10' if node.folder in self.on_13 else '7.8'}" in libraries.read()

    def spinectl(self, debian, options, *words):
        program = [*self.enter, "/usr/bin/spinectl"] if debian == 13 else [self.clusters.binaries / "spinectl"]
        return run(*program, *words, *options, "--timeout", 60)


class Records:
    """Writes records, and remembers them."""

    def __init__(self, cluster):
        self.cluster, self.values, self.patients, self.chance = cluster, {}, 0, random.Random(1)

    def write(self):
        node = next(node for node in self.cluster.nodes if node.running())
        for _ in range(20):
            key, value = b"key/%d" % self.chance.randrange(100), self.chance.randbytes(50_000)
            processes.wait_until("a write", partial(self.put, node, key, value), PATIENCE)
            self.values[key] = value
        patient = {"resourceType": "Patient", "id": f"p{self.patients}", "name": [{"family": "Lovelace"}]}
        processes.wait_until("a Patient", lambda: fhir.Server(node.fhir).put(f"Patient/{patient['id']}", patient).status < 300, PATIENCE)
        self.patients += 1

    def put(self, node, key, value):
        with suppress(grpc.RpcError):
            return self.cluster.client(node).put(key, value, timeout=20)

    def assert_held_by(self, cluster):
        """Each member has the records, and a whole pass of its scrubber finds no difference from the others."""
        cluster.wait_serving()
        passes = {node.name: metric(node, "spine_scrub_passes_total") for node in cluster.nodes}
        for node in cluster.nodes:
            assert {row["key"]: row["value"] for row in cluster.connect(node).all(b"key/", b"key0", page=20)} == self.values
            found = fhir.Server(node.fhir).get("Patient?family=Lovelace&_summary=count")
            assert json.loads(found.body)["total"] == self.patients
            processes.wait_until("two scrubs", lambda at=node: metric(at, "spine_scrub_passes_total") >= passes[at.name] + 2, PATIENCE)
        for node in cluster.nodes:
            assert len(cluster.nodes) == 1 or metric(node, "spine_digests_compared_total") > 0
            assert metric(node, "spine_state_rebuilds_total") == 0 and "moving it aside" not in log(node)
        assert not cluster.connect().call("Alarm", {"action": 0})["alarms"]


@pytest.mark.parametrize("kind", ["plain", "encrypted"])
def test_a_mixed_cluster(upgraded, clusters, folder, kind):
    (folder / "key").write_bytes(os.urandom(32))
    systems = Systems(clusters, upgraded, ["--corrupt-check-time", "1s", "--log-bytes-kept", str(KEPT), "--election-timeout", "3000",
                                           *(["--encryption-key-file", folder / "key"] if kind == "encrypted" else [])])
    cluster = systems.start(12, 13, 13)
    records = Records(cluster)
    first, second, third = cluster.nodes
    with check("members of both releases found a cluster, and agree on their digests"):
        records.write()
        records.assert_held_by(cluster)
    for name in ("from 13 to 12", "from 12 to 13"):
        with check(f"a snapshot goes {name}, and its ingested files then open on the other release"):
            cluster.stop([first])
            newest = {other.name: segments(other)[-1] for other in (second, third)}
            processes.wait_until("log truncation", lambda newest=newest: records.write() or all(
                segments(other)[0] > newest[other.name] for other in (second, third)), PATIENCE)
            cluster.serve([first])
            processes.wait_until("a snapshot", lambda: metric(first, INSTALLED) > 0, PATIENCE)
            records.assert_held_by(cluster)
            for member, end in ((first, cluster.stop), (second, cluster.kill), (third, cluster.stop)):
                end([member])
                systems.switch(cluster, member)
                records.write()
            records.assert_held_by(cluster)
    keys = folder / "identity.txt"
    recipient = backups.make_identity(keys)
    for source, target in ((12, 13), (13, 12)):
        with check(f"a recovery point of Debian {source} is restored on Debian {target}, and the result moves back"):
            point = folder / f"point-{source}"
            member = next(node for node in cluster.nodes if (node.folder in systems.on_13) == (source == 13))
            systems.spinectl(source, cluster.options(member), "backup", "create", point, "--recipient", recipient)
            restored = systems.start(target)
            systems.spinectl(target, restored.options(), "backup", "restore", point, "--identity", keys)
            records.assert_held_by(restored)
            restored.stop()
            systems.switch(restored, restored.nodes[0])
            recovery.compare_keyspaces(first, restored.nodes[0], page=20)
            records.assert_held_by(restored)
            restored.stop()
