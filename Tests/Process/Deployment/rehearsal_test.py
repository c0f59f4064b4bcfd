"""The life of a release: founding, restarts, lost volumes, scaling, backups and drills."""

import json
import signal
import socket
import ssl

import pytest
from Deployment.namespaces import isolated, needs_root
from Deployment.pods import BRIDGE
from Deployment.release import CORE, NAMESPACE, STATEFULSET, host
from Deployment.story import Story
from Deployment.tools import needs, refusal, run, wait
from lib import backups, s3

pytestmark = [pytest.mark.root, pytest.mark.first]


class Life(Story):
    values = {"shutdownDelaySeconds": 1}  # noqa: RUF012

    def incomplete_start(self):
        """two new pods do not found a cluster without the third"""
        self.kubelet.held.add("spine-2")
        self.release.upgrade()
        wait("the pods", lambda: len(self.kubelet.pods) == 5)
        self.expect_waiting([0, 1], "has not reported an empty volume")

    def bootstrap(self):
        """three pods found a cluster in their nodes' zones, which has authentication before the setup Job runs"""
        job = next(pod for pod in self.kubelet.pods.values() if "setup" in pod.containers)
        self.kubelet.held = {job.name}
        job.containers["setup"].send(signal.SIGSTOP)
        rows = wait("a cluster", lambda: self.release.ctl("status"))
        assert [(row["authentication"], row["flags"]) for row in rows] == [(True, [])] * 3, rows
        job.containers["setup"].send(signal.SIGCONT)
        self.writer.start()
        self.expect(3, replaced=[0, 1, 2])
        self.expect_zones()
        wait("the setup Job", lambda: job.reported == ("Succeeded", False))
        assert all("founding the cluster" in self.release.log(ordinal) for ordinal in range(3))
        assert self.release.container(0).probe("livenessProbe")

    def secrets(self):
        """spined sees only its own peer key and no root password, encrypts, and gets a renewed peer certificate"""
        container = self.release.container(1)
        wait("the end of the founding", lambda: "root-password" not in container.execute("ls", "/run/spine")[1])
        _, files = container.execute("find", "-L", "/etc/spine", "/run/spine/peer/", "-type", "f", "!", "-path", "*/..*")
        assert "root-password" not in files and "peers" not in files and "/run/spine/peer/tls.key" in files, files
        assert "\nspine_encryption_enabled 1\n" in container.execute("curl", "-s", "localhost:2381/metrics")[1]
        assert self.members["spine-0"] in container.execute("bash", "/etc/spine/scripts/ctl.sh", "member", "list")[1]
        renewed = ssl.PEM_cert_to_DER_cert(self.release.issue("spine-peer-1"))
        context = self.release.tls("spine-peer-ca", "spine-peer-0")

        def presented():
            with context.wrap_socket(socket.create_connection((host(1), 2380), 10), server_hostname=host(1)) as peer:
                return peer.getpeercert(binary_form=True)

        wait("the renewed certificate", lambda: presented() == renewed)
        assert container.starts == 1

    def restarts(self):
        """a crash, an eviction and the deletion of all pods keep the members, at new addresses"""
        self.release.container(0).send(signal.SIGKILL)
        wait("a restart", lambda: self.release.container(0).starts == 2)
        self.expect(3)
        addresses = {self.kubelet.pod(name).address for name in self.members}

        def evict(name):
            body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
            return "kubectl", "create", "--raw", f"{CORE}/pods/{name}/eviction", "-f", self.file(json.dumps(body))

        budget = f"/apis/policy/v1/namespaces/{NAMESPACE}/poddisruptionbudgets/spine"
        wait("the budget", lambda: self.api.call("GET", budget)["status"]["disruptionsAllowed"] == 1)
        self.kubelet.held = {"spine-1"}
        run(*evict("spine-1"))
        assert "disruption budget" in refusal(*evict("spine-2"))
        self.kubelet.held = set()
        self.expect(3)
        self.release.delete_pods(0, 1, 2)
        self.expect(3)
        assert addresses.isdisjoint(self.kubelet.pod(name).address for name in self.members)

    def file(self, text):
        (self.folder / "input").write_text(text)
        return self.folder / "input"

    def lost_volume(self):
        """pod 0 loses its volume while the others are down, founds nothing, and is replaced when they return"""
        self.crash(1)
        self.crash(2)
        self.release.delete_pods(0, volumes=True)
        self.expect_waiting([0], "it was founded before")
        self.kubelet.held = set()
        self.expect(3, replaced=[0])
        self.expect_zones()

    def scale_up(self):
        """scaling to five adds two members and restarts no pod"""
        containers = [self.release.container(ordinal) for ordinal in range(3)]
        record = self.api.call("GET", f"{CORE}/configmaps/spine-bootstrap")["data"]
        self.release.upgrade(replicas=5)
        self.expect(5, replaced=[3, 4])
        assert "founders" in record and record == self.api.call("GET", f"{CORE}/configmaps/spine-bootstrap")["data"]
        self.expect_zones()
        assert containers == [self.release.container(ordinal) for ordinal in range(3)]

    def rolling_update(self):
        """a rolling update to zones from pod labels, with backups, keeps all five members"""
        s3.HOST = BRIDGE  # The pods cannot reach this namespace's loopback.
        self.bucket = s3.Server(self.folder / "s3")
        self.bucket.create_bucket("backups")
        self.api.put_secret(NAMESPACE, "aws", self.bucket.role("cluster", "backups", "spine") | {"AWS_REGION": s3.REGION})
        recipient = backups.make_identity(self.folder / "identity.txt")
        self.release.upgrade(zones={"source": "podLabel"}, backup={
            "repository": self.bucket.url("backups", "spine"), "recipients": [recipient], "credentialsSecret": "aws"})
        self.expect(5)
        self.expect_zones()
        assert self.api.call("GET", "/apis/rbac.authorization.k8s.io/v1/clusterroles/records:spine:read-node") is None

    def stop_and_start(self):
        """scaling to zero and back removes no member"""
        self.scale(0)
        wait("no pods", lambda: self.api.call("GET", STATEFULSET)["status"]["replicas"] == 0)
        self.scale(5)
        self.expect(5)

    def scale_down(self):
        """scaling to three removes a running member before it stops, and also one that is down"""
        volume = self.kubelet.volume(NAMESPACE, "data-spine-3")
        self.crash(4)
        self.release.upgrade(replicas=3)
        self.expect(3)
        assert (volume / "data" / "removed").exists(), "spine-3 stopped before it was removed"

    def scale_up_again(self):
        """both pods join as new members, although their volumes have the removed members' data"""
        self.kubelet.held = set()
        self.scale(5)
        self.expect(5, replaced=[3, 4])
        self.scale(3)
        self.expect(3)

    def drill(self):
        """the drill chart restores from the bucket with the recovery role, and keeps a signed report"""
        signer = self.release.ctl("backup", "status")["signer"]
        backups.make_signing_key(self.folder / "report-key.pem")
        public = self.file(run("openssl", "pkey", "-in", self.folder / "report-key.pem", "-pubout"))
        self.api.create_namespace("recovery")
        self.api.put_secret("recovery", "keys", {
            name: (self.folder / name).read_text() for name in ("identity.txt", "report-key.pem")})
        self.api.put_secret("recovery", "aws", self.bucket.role("recovery", "backups", "spine") | {"AWS_REGION": s3.REGION})
        values = {"repository": self.bucket.url("backups", "spine"), "signers": [signer], "keysSecret": "keys",
                  "credentialsSecret": "aws", "suspend": True}
        for job, rpo, phase in (("passes", "15m", "Succeeded"), ("fails", "1s", "Failed")):
            self.api.helm_upgrade("spine-drill", "recovery", values | {"rpo": rpo})
            run("kubectl", "--namespace", "recovery", "create", "job", job, "--from=cronjob/spine-drill")
            pod = wait("the drill", lambda job=job: next((pod for pod in list(self.kubelet.pods.values())
                       if pod.name.startswith(job) and pod.reported and pod.reported[0] != "Running"), None))
            assert pod.reported[0] == phase, pod.containers["drill"].log.read_text()
            # The archive stops, so the next drill misses its objective.
            assert job == "fails" or self.release.ctl("backup", "disable")
        run("helm", "uninstall", "spine-drill", "--namespace", "recovery")
        reports = list(self.kubelet.volume("recovery", "spine-drill-reports").iterdir())
        assert len(reports) == 2, reports
        for report in reports:
            run(self.kubelet.binaries / "spinectl", "backup", "drill", "verify", report, "--signer", public)

    def lost_majority(self):
        """two pods with new volumes found nothing while the third is down, even without the bootstrap record"""
        self.writer.verify(3)
        self.writer.is_stopping = True
        print(f"        {len(self.writer.acknowledged)} writes were acknowledged", flush=True)
        self.crash(2)
        self.api.call("PATCH", f"{CORE}/configmaps/spine-bootstrap", {"data": None})
        self.release.delete_pods(0, 1, volumes=True)
        self.expect_waiting([0, 1], "has not reported an empty volume")


STEPS = [Life.incomplete_start, Life.bootstrap, Life.secrets, Life.restarts, Life.lost_volume, Life.scale_up,
         Life.rolling_update, Life.stop_and_start, Life.scale_down, Life.scale_up_again, Life.drill,
         Life.lost_majority]


@needs_root
@needs("helm", "kube-apiserver", s3.program() or "minio")
@isolated
def test_life_of_a_release(images, folder):
    Life(images, folder).play(STEPS)
