"""A real Kubernetes control plane, whose etcd is spined."""

import base64
import json
import os
import secrets
import ssl
import urllib.error
import urllib.request

import pytest
from Deployment.tools import CHARTS, run, wait
from lib import processes

yaml = pytest.importorskip("yaml", reason="install python3-yaml")

CONTROLLERS = ("statefulset,deployment,replicaset,job,cronjob,disruption,serviceaccount,garbagecollector,"
               "persistentvolume-binder,pvc-protection,pv-protection,ephemeral-volume,root-ca-cert-publisher")
IMAGE = {"repository": "registry.example/spine", "tag": "test"}


def render(chart, values, *options, release=None):
    """The objects of `helm template`."""
    text = run("helm", "template", release or chart, CHARTS / chart, "--namespace", "records", "--values", "-",
               *options, input=json.dumps({"image": IMAGE, **values}))
    return [item for item in yaml.safe_load_all(text) if item]


class ControlPlane:
    def __init__(self, binaries, folder, address="127.0.0.1"):
        self.folder, self.address = folder, address
        folder.mkdir()
        self.token = secrets.token_hex(16)
        self.url = f"https://{address}:6443"
        self.ca = folder / "api.pem"
        key = folder / "api-key.pem"
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", self.ca, "-days", "2",
            "-subj", "/CN=api", "-addext", f"subjectAltName=IP:{address}")
        self.tls = ssl.create_default_context(cafile=self.ca)
        (folder / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        self.config = folder / "kubeconfig"
        self.config.touch(0o600)
        self.config.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": self.url, "certificate-authority": str(self.ca)}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
        os.environ.update(KUBECONFIG=str(self.config), HOME=str(folder))
        processes.start_owned(
            [binaries / "spined", "--data-dir", folder / "etcd", "--listen-client-urls", "http://127.0.0.1:12379",
             "--listen-peer-urls", "http://127.0.0.1:12380", "--listen-fhir-urls", "", "--disk-reserve-bytes", "0"],
            folder / "etcd.log")
        # 1.35 has the topology labels on by default.
        server = processes.start_owned(
            ["kube-apiserver", "--etcd-servers=http://127.0.0.1:12379", f"--bind-address={address}",
             f"--advertise-address={address}", "--endpoint-reconciler-type=none", f"--tls-cert-file={self.ca}",
             f"--tls-private-key-file={key}", f"--token-auth-file={folder / 'tokens'}", "--authorization-mode=RBAC",
             f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}",
             f"--service-account-issuer={self.url}", "--service-cluster-ip-range=10.96.0.0/24",
             "--disable-admission-plugins=TaintNodesByCondition", "--feature-gates=PodTopologyLabelsAdmission=true"],
            folder / "api.log")

        def is_ready():
            assert server.poll() is None, (folder / "api.log").read_text()[-2000:]
            try:
                return self.call("GET", "/readyz") == "ok"
            except (OSError, AssertionError):
                return False

        wait("kube-apiserver", is_ready)

    def start_controllers(self):
        options = [f"--kubeconfig={self.config}", "--leader-elect=false", "--secure-port=0"]
        processes.start_owned(["kube-scheduler", *options], self.folder / "scheduler.log")
        processes.start_owned(
            ["kube-controller-manager", *options, f"--controllers={CONTROLLERS}", f"--root-ca-file={self.ca}"],
            self.folder / "controllers.log")

    def call(self, method, path, body=None):
        """The response, or None for 404."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        request = urllib.request.Request(
            self.url + path, None if body is None else json.dumps(body).encode(),
            {"Authorization": f"Bearer {self.token}", "Content-Type": kind}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=60, context=self.tls) as response:
                return json.load(response) if "json" in response.headers["Content-Type"] else response.read().decode()
        except urllib.error.HTTPError as error:
            assert error.code == 404, f"{method} {path}: {error.code} {error.read().decode()}"
            return None

    def create_namespace(self, name):
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})

    def put_secret(self, namespace, name, files):
        body = {"metadata": {"name": name},
                "data": {key: base64.b64encode(text.encode()).decode() for key, text in files.items()}}
        path = f"/api/v1/namespaces/{namespace}/secrets"
        assert self.call("PUT", f"{path}/{name}", body) or self.call("POST", path, body)

    def helm_upgrade(self, chart, namespace, values, *options, source=None):
        run("helm", "upgrade", "--install", chart, source or CHARTS / chart, "--namespace", namespace, "--values", "-",
            *options, input=json.dumps({"image": IMAGE, **values}))
