"""A release on a real control plane, and the steps of a test that build on each other.

Helm, kube-apiserver, the controllers and the scheduler are real, and kubelet.py runs the pods that they create. TLS,
client certificates, authentication and encryption are on, and a client writes throughout.
"""

import signal

from Deployment.control_plane import ControlPlane
from Deployment.kubelet import NODES, Kubelet, create_network
from Deployment.pods import BRIDGE
from Deployment.release import NAMESPACE, Release, Writer
from Deployment.tools import run, wait
from Harness.checks import check

VALUES = {
    "tls": {"requireClientCertificates": True}, "encryption": {"secret": "spine-key"}, "minReadySeconds": 0,
    "logFormat": "json",
    # Five members share the processors with the control plane.
    "extraArgs": ["--disk-reserve-bytes=0", "--election-timeout=2000", "--heartbeat-interval=200"]}


class Story:
    """Each step starts from the state that the one before left. Its docstring names the check."""

    values = {}  # noqa: RUF012

    def __init__(self, images, folder):
        create_network()
        self.folder = folder
        self.api = ControlPlane(images["test"], folder / "control", BRIDGE)
        self.api.start_controllers()
        self.kubelet = Kubelet(self.api, folder / "nodes", images)
        self.kubelet.start()
        self.release = Release(self.api, self.kubelet, folder / "release", VALUES | self.values)
        self.writer = Writer(self.release)
        self.members = {}

    def expect(self, count, replaced=()):
        """Waits for `count` voters, of which exactly the `replaced` ordinals have a new ID, and checks the writes."""
        before, self.members = self.members, self.release.settled(count)
        new = {name for name, member in self.members.items() if before.get(name) != member}
        assert new == {f"spine-{ordinal}" for ordinal in replaced}, f"{before} became {self.members}"
        self.writer.verify(count)

    def expect_zones(self):
        zones = {name: row["zone"] for row in self.release.ctl("zones")["zones"] for name in row["members"]
                 if name in self.members}
        assert zones == {name: NODES[self.kubelet.pod(name).spec["nodeName"]] for name in self.members}, zones
        assert len(set(zones.values())) == 3, zones

    def expect_waiting(self, ordinals, reason):
        for ordinal in ordinals:
            wait(f"spine-{ordinal} to log {reason!r} twice", lambda at=ordinal: self.release.log(at).count(reason) >= 2)
            assert not (self.kubelet.volume(NAMESPACE, f"data-spine-{ordinal}") / "data").exists()

    def crash(self, ordinal):
        self.kubelet.held.add(f"spine-{ordinal}")
        self.release.container(ordinal).send(signal.SIGKILL)

    def scale(self, replicas, name="spine"):
        run("kubectl", "--namespace", NAMESPACE, "scale", f"statefulset/{name}", f"--replicas={replicas}")

    def play(self, steps):
        try:
            for step in steps:
                with check(step.__doc__):
                    step(self)
        except Exception:
            print(self.kubelet.logs())
            raise
        finally:
            self.kubelet.stop()
