"""A loaded cluster is upgraded one node at a time, rolled back under a hold, and upgraded again.

With --released=DIR the old members run the newest release's programs, which `Cluster/run upgrade-test` builds.
Without it they run this build with `--max-cluster-level`.
"""

import json
import threading
import time

import grpc
import pytest
from Compatibility.releases import LATEST_LEVEL, NEWEST
from Durability.secured_upgrade import BASE, Clinic, UpgradedCluster
from Durability.upgrade_check_test import refusal
from Harness.checks import check, skip_check
from Harness.cluster import log
from lib import backups, etcd, processes
from lib.failover import KeyWriter, PatientWriter
from lib.signing import Authority

OLD, NEW = NEWEST.level, LATEST_LEVEL
RESTRICTED = f"/{BASE}/Patient/r"


@pytest.fixture
def released(pytestconfig):
    """The old release's programs, or None."""
    return pytestconfig.option.released and pytestconfig.option.released.resolve()


def make_old(cluster, node, released):
    if released:
        cluster.programs[node.name] = released / "spined"
    else:
        cluster.extra[node.name] = ["--max-cluster-level", str(OLD)]


def restart_new(cluster, node):
    cluster.programs.pop(node.name, None)
    cluster.extra.pop(node.name, None)
    cluster.restart(node)
    cluster.wait_serving()


def upgrade(cluster, verb):
    return cluster.run("upgrade", verb, "-o", "json", at=cluster.founders)


def wait_status(cluster, level, held, supported):
    seen = []

    def matches():
        done = upgrade(cluster, "status")
        seen.append(done.stdout + done.stderr)
        if done.returncode != 0:
            return False
        status = json.loads(done.stdout)
        members = sorted(status["members"], key=lambda member: member["name"])
        found = status["level"], status["held"], [m.get("supportedLevel") for m in members]
        return found == (level, held, supported)

    try:
        processes.wait_until("the status", matches, 60, pause=0.2)
    except TimeoutError:
        raise AssertionError(f"wanted {level, held, supported}, found {seen[-1]}") from None


def read_restricted(cluster):
    return cluster.client("user/*.rs").send("GET", RESTRICTED).status


def directory_versions(cluster):
    return [(node.data / "identity").read_text().splitlines()[0] for node in cluster.nodes]


class RetryingClient(threading.Thread):
    """Writes a counter and reads it back at the next member; each call is retried for up to a minute."""

    def __init__(self, nodes, stop):
        super().__init__(daemon=True)
        self.nodes, self.stop = nodes, stop
        self.turn, self.count, self.errors = 0, 0, []

    def retry(self, call):
        deadline = time.monotonic() + 60
        while True:
            self.turn += 1
            client = etcd.Client(self.nodes[self.turn % len(self.nodes)].endpoint)
            try:
                return call(client)
            except grpc.RpcError as error:
                transient = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)
                if error.code() not in transient or time.monotonic() > deadline:
                    raise
                time.sleep(0.05)
            finally:
                client.close()

    def run(self):
        while not self.stop.wait(0.02):
            key = b"counter/%d" % self.count
            try:
                self.retry(lambda client, key=key: client.put(key, key))
                found = self.retry(lambda client, key=key: client.get(key))["kvs"]
                if [kv["value"] for kv in found] != [key]:
                    self.errors.append(f"{key} read as {found}")
            except grpc.RpcError as error:
                self.errors.append(str(error))
            self.count += 1


def check_rolling_upgrade(cluster, released):
    n1, n2, n3 = cluster.nodes
    with check("the level stays while a member is old"):
        restart_new(cluster, n3)
        wait_status(cluster, OLD, False, [OLD, OLD, NEW])
        restart_new(cluster, n2)
        wait_status(cluster, OLD, False, [OLD, NEW, NEW])
        held = upgrade(cluster, "hold")
        assert held.returncode == 0 and held.stderr == "", held

    with check("finalize names the old member"):
        refused = upgrade(cluster, "finalize")
        assert refused.returncode == 1 and f"(n1) supports level {OLD}" in refused.stderr, refused
    wait_status(cluster, OLD, True, [OLD, NEW, NEW])

    with check("under a hold every member is upgraded and rolled back"):
        restart_new(cluster, n1)
        wait_status(cluster, OLD, True, [NEW, NEW, NEW])
        assert directory_versions(cluster) == [f"version {OLD}"] * 3
        for node in cluster.nodes:
            make_old(cluster, node, released)
            cluster.restart(node)
            cluster.wait_serving()
        for node in cluster.nodes:
            restart_new(cluster, node)
        wait_status(cluster, OLD, True, [NEW, NEW, NEW])

    with check("finalize is refused while a member is down"):
        cluster.stop([n3])
        wait_status(cluster, OLD, True, [NEW, NEW, None])
        refused = upgrade(cluster, "finalize")
        assert refused.returncode == 1 and "(n3) is unreachable" in refused.stderr, refused
        restart_new(cluster, n3)
        wait_status(cluster, OLD, True, [NEW, NEW, NEW])

    with check("finalize ends the hold, and every data directory records this build's level"):
        done = upgrade(cluster, "finalize")
        assert done.returncode == 0, done
        wait_status(cluster, NEW, False, [NEW, NEW, NEW])
        processes.wait_until(
            "the directories", lambda: directory_versions(cluster) == [f"version {NEW}"] * 3, 60)

    with check("a hold that comes too late for a rollback says so"):
        assert f"already at level {NEW}" in upgrade(cluster, "hold").stderr
        assert upgrade(cluster, "finalize").returncode == 0


def check_old_release_is_refused(cluster, released):
    node = cluster.nodes[0]
    with check("the old release refuses a data directory at the new level, and leaves it intact"):
        cluster.stop([node])
        make_old(cluster, node, released)
        cluster.start([node])
        processes.wait_until("its exit", lambda: not node.running(), 60)
        assert f"has format version {NEW}" in node.log_tail(), node.log_tail()
        restart_new(cluster, node)

    with check("the old release cannot join a cluster at the new level; the new one then can"):
        new = cluster.new_node(zone="z1")
        cluster.ok("member", "add", new.name, "--peer-urls", new.peer, at=node)
        cluster.nodes.append(new)
        peers = ",".join(f"{n.name}={n.peer}" for n in cluster.nodes)
        cluster.changed[new.name] = {"--initial-cluster": peers, "--initial-cluster-state": "existing"}
        make_old(cluster, new, released)
        cluster.start([new])
        said = f"peer protocol version {9 + NEW}"
        processes.wait_until(
            "the refusal", lambda: said in new.log_tail(1000)
            and "upgrade that member" in node.log_tail(1000), 60)
        cluster.kill([new])
        del cluster.programs[new.name]
        cluster.start([new])
        wait_status(cluster, NEW, False, [NEW, NEW, NEW, NEW])


@pytest.mark.full
def test_a_loaded_cluster_is_upgraded_and_rolled_back(clusters, released, request):
    cluster = clusters.new()
    for node in cluster.nodes:
        make_old(cluster, node, released)
    cluster.serve()
    stop = threading.Event()
    request.addfinalizer(stop.set)
    writers = [KeyWriter("k", cluster.nodes, stop), PatientWriter("p", cluster.nodes, stop)]
    client = RetryingClient(cluster.nodes, stop)
    for thread in [client, *writers]:
        thread.start()
    processes.wait_until("writes", lambda: all(len(w.acknowledged) > 20 for w in writers), 60)
    check_rolling_upgrade(cluster, released)
    stop.set()
    with check("a retrying client saw no error, and no acknowledged write is lost"):
        for thread in [client, *writers]:
            thread.join(150)
            assert not thread.is_alive()
        assert client.count > 10 and not client.errors, (client.count, client.errors[:3])
        for writer, node in zip(writers, cluster.nodes, strict=False):
            assert not writer.lost(node)
    with check("no member found a difference between replicas"):
        for node in cluster.nodes:
            assert "CORRUPT" not in log(node)
    if released:
        check_old_release_is_refused(cluster, released)
    else:
        skip_check("the old release is refused at the new level", "needs its programs: run `Cluster/run upgrade-test`")


def test_the_level_rises_by_itself(clusters, released):
    """without a hold the level rises once the last member is upgraded"""
    cluster = clusters.new()
    make_old(cluster, cluster.nodes[0], released)
    cluster.serve()
    wait_status(cluster, OLD, False, [OLD, NEW, NEW])
    restart_new(cluster, cluster.nodes[0])
    wait_status(cluster, NEW, False, [NEW, NEW, NEW])


@pytest.mark.full
def test_a_secured_cluster_is_upgraded_and_rolled_back(clusters, binaries, released, request):
    authority, new, flags = Authority.create(clusters.folder / "eps"), [binaries], ["--eps-base", BASE]
    old = [released] if released else [binaries, "--max-cluster-level", str(OLD)]
    cluster = clusters.new(UpgradedCluster, flags=flags, sandbox=False)
    repository, identity = clusters.folder / "repository", clusters.folder / "identity.txt"

    with check(f"release {NEWEST.version} runs with TLS, users, auditing, encryption and backups"):
        cluster.use(*old)
        cluster.start()
        cluster.wait_serving()
        cluster.wait_level(OLD)
        cluster.enable_access_control({}, two_person=False)
        cluster.admin("keyspace", "create", BASE, "--partitions", 3)
        cluster.admin("audit", "set", "all", "--keyspace", BASE, "--groups", 1)
        cluster.admin("backup", "enable", "--repository", repository, "--recipient", backups.make_identity(identity))
        trust = ["--identity", identity, "--signer", cluster.wait_archived()["signer"]]
        first_point = cluster.admin("backup", "list")["points"][0]["sequence"]
        assert cluster.admin("upgrade", "hold")["held"]
        if not released:
            cluster.admin("settings", "set", "eps-authorities", authority.certificate)
        clinic = Clinic(cluster, authority.issue())
        request.addfinalizer(clinic.stop.set)
        clinic.start()
        clinic.wait_for_every_member()
        audit = cluster.admin("audit", "verify")

    if released:
        with check("without signing authorities the first member refuses the upgrade, and clinical work goes on"):
            node = cluster.nodes[0]
            assert not cluster.stop([node]), f"{node.name} had to be killed"
            cluster.use(*new)
            assert "settings set eps-authorities" in refusal(cluster, node)
            clinic.wait_for_every_member()
            cluster.use(*old)
            cluster.start([node])
            cluster.wait_serving()
            cluster.admin("settings", "set", "eps-authorities", authority.certificate)

    for step, programs in (("upgrade", new), ("rollback", old), ("second upgrade", new)):
        with check(f"clinical work goes on during the {step}"):
            cluster.use(*programs)
            for node in cluster.nodes:
                assert not cluster.stop([node]), f"{node.name} had to be killed"
                cluster.start([node])
                cluster.wait_serving()
                clinic.wait_for_every_member()
        with check(f"after the {step}, the old spinectl verifies the backups and the audit log"):
            cluster.use(*old)
            cluster.wait_level(OLD)
            cluster.wait_archived()
            cluster.ctl("root").ok("backup", "verify", repository, *trust)
            assert cluster.admin("audit", "verify", "--signer", audit["signer"], "--checkpoint", audit["checkpoint"])["ok"]

    with check("after finalize, every member has every patient and prescription"):
        cluster.use(binaries)
        cluster.admin("upgrade", "finalize")
        cluster.wait_level(NEW)
        clinic.wait_for_every_member()
        clinic.finish()
        clinic.check(cluster)

    with check("the record policy is on"):
        cluster.client().ok("PUT", RESTRICTED, {"resourceType": "Patient", "id": "r", "meta": {"security": [
            {"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "R"}]}})
        assert read_restricted(cluster) == 403

    with check("the old spinectl still lists roles and takes a recovery point"):
        roles = cluster.admin("role", "list")
        cluster.use(*old)
        assert cluster.admin("role", "list") == roles
        cluster.admin("backup", "create", clusters.folder / "point", *([] if released else ["--allow-unencrypted"]))
        cluster.use(binaries)

    with check("no member has an alarm"):
        cluster.wait_archived()
        assert not cluster.admin("alarm", "list")
        assert not [node.name for node in cluster.nodes if "CORRUPT" in log(node)]
        assert not cluster.stop()

    with check("the archive's format rises with the level, so that the old release cannot restore what it would misread"):
        versions = [json.loads(path.read_text())["content"]["formatVersion"] for path in sorted(repository.glob("manifests/*.json"))]
        # 0.5.0 writes the lowest version that can hold a manifest.
        assert (versions[0], versions[-1]) == (2 if released else 5, 6)

    if released:
        with check("the old release still restores its own recovery point from that repository"):
            earlier = clusters.new(UpgradedCluster, nodes=1, flags=flags, sandbox=False)
            earlier.prepare()
            earlier.use(*old)
            earlier.nodes[0].folder.mkdir()
            earlier.ctl("root").ok("backup", "restore", repository, "--point", first_point, *trust,
                                   "--data-dir", earlier.nodes[0].data, "--encryption-key-file", earlier.encryption_key,
                                   "--admin-password-file", earlier.password_file("root"))
            earlier.start()
            earlier.wait_serving()
            assert not earlier.stop()

    with check("the old release's recovery point and the archive of both restore all of them"):
        restored = clusters.new(UpgradedCluster, nodes=1, flags=flags, sandbox=False)
        restored.prepare()
        restored.nodes[0].folder.mkdir()
        restored.ctl("root").ok("backup", "restore", repository, "--point", first_point, "--latest", *trust,
                                "--data-dir", restored.nodes[0].data, "--encryption-key-file", restored.encryption_key,
                                "--admin-password-file", restored.password_file("root"))
        restored.start()
        restored.wait_serving()
        clinic.check(restored)
        assert read_restricted(restored) == 403
