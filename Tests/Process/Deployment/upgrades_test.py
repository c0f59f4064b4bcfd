"""Changes to a release that the chart of 0.5.0 installed: rollouts, larger volumes, storage members and a lost zone."""

import base64
import time
from pathlib import Path

import pytest
from Deployment.control_plane import IMAGE
from Deployment.kubelet import NODES
from Deployment.namespaces import isolated, needs_root
from Deployment.release import APPS, CORE, NAMESPACE
from Deployment.story import VALUES, Story
from Deployment.tools import needs, run, wait

pytestmark = [pytest.mark.root, pytest.mark.first]

# Cluster/kubernetes/spine at commit 99ac6684.
RELEASED_CHART = Path(__file__).resolve().parent / "chart-0.5.0.tgz"
# One more than the voters, so that a storage member gets one.
KEYSPACES = [f"rx-{number}" for number in range(4)]
STORAGE = [f"spine-storage-{ordinal}" for ordinal in range(3)]


class Upgrades(Story):
    def containers(self, ordinals):
        return [self.release.container(ordinal) for ordinal in ordinals]

    def expect_controller(self, text):
        wait(f"the controller to log {text!r}", lambda: text in self.release.controller_log())

    def expect_stops(self, names):
        """Exactly these running members were stopped since the last call, each while all others were ready."""
        stops, self.kubelet.stops = self.kubelet.stops, []
        assert sorted(stops) == [(name, []) for name in sorted(names)], stops

    def refused(self, **changes):
        """The error of a `helm upgrade` that must fail."""
        before = dict(self.release.values)
        try:
            self.release.upgrade(**changes)
        except AssertionError as error:
            return str(error)
        finally:
            self.release.values = before
        raise AssertionError(f"helm accepted {changes}")

    def sizes(self):
        return {item["metadata"]["name"]: item["spec"]["resources"]["requests"]["storage"]
                for item in self.api.call("GET", f"{CORE}/persistentvolumeclaims")["items"]}

    def taint(self, zones):
        """Makes the nodes of exactly these zones unschedulable."""
        for node, zone in NODES.items():
            taints = [{"key": "node.kubernetes.io/unreachable", "effect": "NoSchedule"}] if zone in zones else None
            self.api.call("PATCH", f"/api/v1/nodes/{node}", {"spec": {"taints": taints}})

    def zone(self, ordinal):
        return NODES[self.kubelet.pod(f"spine-{ordinal}").spec["nodeName"]]

    def storage_members(self, count):
        """Waits for that many started storage members with ready pods, and returns their IDs by name."""
        def rows():
            found = self.release.ctl("member", "list")
            status = self.api.call("GET", f"{APPS}/statefulsets/spine-storage")["status"]
            if not found or len(found) != 3 + count or {status["replicas"], status.get("readyReplicas", 0)} != {count}:
                return None
            return all(row["status"] == "started" for row in found) and found

        return {row["name"]: row["id"] for row in wait(f"{count} storage members", rows) if row.get("storage")}

    def storage_in_use(self):
        listed = str(wait("the placements", lambda: self.release.ctl("keyspace", "list")))
        return [name for name in STORAGE if name in listed]

    def install(self):
        """the chart of 0.5.0 founds a cluster"""
        self.release.upgrade(source=RELEASED_CHART, image=IMAGE | {"tag": "released"})
        self.writer.start()
        self.expect(3, replaced=[0, 1, 2])

    def member_down(self):
        """an upgrade with --reuse-values stops no healthy pod while a member is down"""
        healthy = self.containers([1, 2])
        self.crash(0)
        wait("an unready pod", lambda: self.kubelet.pod("spine-0").reported == ("Running", False))
        self.release.upgrade("--reuse-values")
        self.expect_controller("not replacing spine-2 spine-1: waiting for spine-0")
        time.sleep(7)  # Two more passes of the controller.
        before = len(self.writer.acknowledged)
        wait("more writes", lambda: len(self.writer.acknowledged) > before + 3)
        assert healthy == self.containers([1, 2]) and all(container.is_running() for container in healthy)
        assert not self.release.is_rolled_out()
        self.expect_stops([])

    def member_back(self):
        """the rollout continues, one pod at a time, when that member returns"""
        self.kubelet.held = set()
        self.expect(3)
        self.expect_stops(["spine-1", "spine-2"])

    def bad_setting(self):
        """a setting that spined refuses stops only the first pod"""
        self.release.upgrade(image=IMAGE, shutdownDelaySeconds=1, extraArgs=["--no-such-flag"])
        self.expect_controller("not replacing spine-1 spine-0: waiting for spine-2")
        wait("the refusal", lambda: "no-such-flag" in self.release.log(2))
        self.expect_stops(["spine-2"])

    def open_release(self):
        """an upgrade that would leave the members open fails, and names the value that accepts it"""
        assert "insecure=true" in self.refused(auth={"enabled": False}, tls={"requireClientCertificates": False})

    def corrected_setting(self):
        """the corrected upgrade repairs that pod, and --wait returns after the last one"""
        self.release.upgrade("--wait", "--timeout=9m", extraArgs=VALUES["extraArgs"])
        for container in self.containers(range(3)):
            assert container.ready and container.spec["image"].endswith(":test"), container.pod.name
        self.expect(3)
        self.expect_stops(["spine-0", "spine-1"])

    def grow(self):
        """a larger storage.size grows every claim, once the class allows it, and restarts no pod"""
        self.release.upgrade(storage={"size": "1Ti"})
        self.expect_controller("cannot grow data-spine-0 from 100Gi to 1Ti")
        assert not self.release.is_rolled_out()
        self.api.call("PATCH", "/apis/storage.k8s.io/v1/storageclasses/disk", {"allowVolumeExpansion": True})
        self.expect(3)
        assert list(self.sizes().values()) == ["1Ti"] * 3, self.sizes()
        assert "cannot shrink" in self.refused(storage={"size": "50Gi"})
        self.expect_stops([])

    def add_storage(self):
        """three storage members join in three zones, and no voter restarts"""
        self.release.upgrade(storageMembers={"enabled": True, "storage": {"size": "2Ti"}})
        self.storage = self.storage_members(3)
        assert sorted(self.storage) == STORAGE, self.storage
        assert len({NODES[self.kubelet.pod(name).spec["nodeName"]] for name in STORAGE}) == 3
        assert {self.sizes()[f"data-{name}"] for name in STORAGE} == {"2Ti"}
        self.expect(3)
        self.expect_stops([])

    def fill_storage(self):
        """storage members take replicas"""
        # One replica, so that a member which stops before its replica has moved loses a record.
        for name in KEYSPACES:
            assert self.release.ctl("keyspace", "create", name, "--replicas", "1")
            wait("a write", lambda name=name: self.release.ctl("put", "--keyspace", name, "rx/1", "amoxicillin"))
        wait("a replica on a storage member", self.storage_in_use)

    def restart_both(self):
        """a restart of both StatefulSets stops one pod at a time"""
        for name in ("spine", "spine-storage"):
            run("kubectl", "--namespace", NAMESPACE, "rollout", "restart", f"statefulset/{name}")
        for count in range(1, 7):
            wait(f"restart {count}", lambda count=count: len(self.kubelet.stops) >= count)
        self.expect(3)
        self.expect_stops([*STORAGE, *self.members])
        assert "shutdown delay started" in "".join(
            pod.containers["spined"].log.read_text() for pod in self.kubelet.pods.values() if pod.name == STORAGE[0])

    def absent_member(self):
        """a rollout waits for a member that has no pod, although every pod is ready"""
        assert self.release.ctl("keyspace", "create", "wide", "--sharded", "--split-at", "m")
        self.scale(2, "spine-storage")
        wait("a needed member", lambda: (self.release.ctl("zones") or {}).get("safety", {}).get("needed_members"))
        run("kubectl", "--namespace", NAMESPACE, "rollout", "restart", "statefulset/spine", "statefulset/spine-storage")
        self.expect_controller("would stop without it")
        assert not wait("the zones", lambda: self.release.ctl("zones"))["safety"]["unavailable"]
        self.scale(3, "spine-storage")
        self.storage_members(3)
        self.expect(3)
        assert self.release.ctl("keyspace", "delete", "wide", "--confirm", "wide")

    def storage_volume(self):
        """kubectl scale removes no storage member, and one that has lost its volume is replaced"""
        self.scale(0, "spine-storage")
        wait("no pods", lambda: self.api.call("GET", f"{APPS}/statefulsets/spine-storage")["status"]["replicas"] == 0)
        lost = STORAGE[0]
        run("kubectl", "--namespace", NAMESPACE, "delete", f"pvc/data-{lost}")
        self.scale(3, "spine-storage")
        after = self.storage_members(3)
        assert [name for name in STORAGE if after[name] != self.storage[name]] == [lost], after

    def remove_storage(self):
        """storage members keep running until their replicas have moved, and then the feature can be turned off"""
        assert "still has pods" in self.refused(storageMembers={"enabled": False})
        self.release.upgrade("--force-conflicts", storageMembers=self.release.values["storageMembers"] | {"replicas": 0})
        assert self.storage_members(0) == {}
        self.release.upgrade(storageMembers={"enabled": False})
        for name in KEYSPACES:
            found = wait("a read", lambda name=name: self.release.ctl("get", "--keyspace", name, "rx/1"))
            assert [base64.b64decode(row["value"]) for row in found["kvs"]] == [b"amoxicillin"], found
        self.expect(3)

    def crowded_zone(self):
        """a new voter does not give one zone a majority, and joins elsewhere with a grown volume"""
        self.taint({"eu-west-2b", "eu-west-2c"})
        self.release.upgrade(replicas=5)
        wait("the pods", lambda: any(pod.name == "spine-4" for pod in list(self.kubelet.pods.values())))
        self.expect_waiting([4], "zone eu-west-2a already has 2 of 5 voters")
        self.taint(set())
        self.release.delete_pods(4, volumes=True)
        self.expect(5, replaced=[3, 4])
        self.expect_zones()
        wait("the new claims", lambda: {self.sizes()[f"data-spine-{ordinal}"] for ordinal in range(5)} == {"1Ti"})

    def lost_zone(self):
        """with five voters and a zone lost, a recreated survivor returns to its volume"""
        zones = [self.zone(ordinal) for ordinal in range(5)]
        lost = next(ordinal for ordinal in range(5) if zones.count(zones[ordinal]) == 1)
        self.taint({zones[lost]})
        self.api.call("DELETE", f"{CORE}/pods/spine-{lost}")
        wait("a pending pod", lambda: "Unschedulable" in str(self.api.call("GET", f"{CORE}/pods/spine-{lost}")))
        self.release.delete_pods(3)
        wait("the survivor", lambda: self.release.container(3).ready)
        self.taint(set())
        self.expect(5)


STEPS = [Upgrades.install, Upgrades.member_down, Upgrades.member_back, Upgrades.bad_setting, Upgrades.open_release,
         Upgrades.corrected_setting, Upgrades.grow, Upgrades.add_storage, Upgrades.restart_both, Upgrades.absent_member,
         Upgrades.storage_volume, Upgrades.fill_storage, Upgrades.remove_storage, Upgrades.crowded_zone, Upgrades.lost_zone]


@needs_root
@needs("helm", "kube-apiserver")
@isolated
def test_upgrades_of_a_release(images, folder):
    Upgrades(images, folder).play(STEPS)
