"""An installed release of the chart `spine`, its certificates, and a client that writes to it."""

import base64
import http.client
import json
import secrets
import ssl
import threading
import time

from Deployment.control_plane import render
from Deployment.tools import attempt, run, wait

NAMESPACE = "records"
CORE = f"/api/v1/namespaces/{NAMESPACE}"
APPS = f"/apis/apps/v1/namespaces/{NAMESPACE}"
STATEFULSET = f"{APPS}/statefulsets/spine"
USAGES = {"server auth": "serverAuth", "client auth": "clientAuth"}


def host(ordinal):
    return f"spine-{ordinal}.spine-peers.{NAMESPACE}.svc.cluster.local"


class Release:
    def __init__(self, api, kubelet, folder, values):
        self.api, self.kubelet, self.folder, self.values = api, kubelet, folder, values
        folder.mkdir()
        self.password = secrets.token_hex(12)
        (folder / "login").write_text(f"root:{self.password}\n")
        api.create_namespace(NAMESPACE)
        # One password is saved as Notepad would.
        api.put_secret(NAMESPACE, "spine-auth", {
            "root-password": self.password, "operator-password": f"\ufeff{secrets.token_hex(12)}\r\n"})
        api.put_secret(NAMESPACE, "spine-key", {"key": secrets.token_hex(32)})
        tls = {**values["tls"], "certManager": {"enabled": True}}
        largest = render("spine", {"replicas": 5, "tls": tls, "storageMembers": {"enabled": True}})
        self.certificates = {item["spec"]["secretName"]: item["spec"] for item in largest if item["kind"] == "Certificate"}
        for name in self.certificates:
            self.issue(name)

    def issue(self, name):
        """Does cert-manager's work for one of the chart's Certificates, and returns the certificate."""
        spec, stem = self.certificates[name], self.folder / name
        issuer = stem if spec.get("isCA") else self.folder / spec["issuerRef"]["name"]
        names = [f"DNS:{name}" for name in spec.get("dnsNames", [])] + [f"URI:{uri}" for uri in spec.get("uris", [])]
        options = ["-addext", f"subjectAltName={','.join(names)}"] if names else []
        if not spec.get("isCA"):
            usages = ",".join(USAGES[usage] for usage in spec["usages"] if usage in USAGES)
            options += ["-CA", f"{issuer}.crt", "-CAkey", f"{issuer}.key", "-addext", "basicConstraints=CA:FALSE",
                        "-addext", f"extendedKeyUsage={usages}"]
        run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
            "-subj", f"/CN={spec['commonName']}", "-keyout", f"{stem}.key", "-out", f"{stem}.crt", *options)
        files = {"tls.crt": stem.with_suffix(".crt"), "tls.key": stem.with_suffix(".key"),
                 "ca.crt": issuer.with_suffix(".crt")}
        self.api.put_secret(NAMESPACE, name, {key: path.read_text() for key, path in files.items()})
        return files["tls.crt"].read_text()

    def upgrade(self, *options, source=None, **changes):
        self.values |= changes
        self.api.helm_upgrade("spine", NAMESPACE, self.values, *options, source=source)

    def tls(self, ca, certificate):
        context = ssl.create_default_context(cafile=self.folder / f"{ca}.crt")
        context.load_cert_chain(self.folder / f"{certificate}.crt", self.folder / f"{certificate}.key")
        return context

    def ctl(self, *words, ordinals=(0, 1, 2)):
        """The JSON output of spinectl as root, or None if it fails."""
        done = attempt(
            self.kubelet.binaries / "spinectl", *words, "--output", "json", "--credentials", self.folder / "login",
            "--endpoints", ",".join(f"https://{host(ordinal)}:2379" for ordinal in ordinals),
            "--cacert", self.folder / "spine-client-ca.crt", "--cert", self.folder / "spine-admin.crt",
            "--key", self.folder / "spine-admin.key")
        return json.loads(done.stdout) if done.returncode == 0 else None

    def is_rolled_out(self):
        """Whether the controller of the latest settings is ready."""
        item = self.api.call("GET", f"{APPS}/deployments/spine-controller")
        return item is not None and (item["status"].get("observedGeneration") == item["metadata"]["generation"] and
                                     {item["status"].get(key) for key in ("replicas", "updatedReplicas", "readyReplicas")} == {1})

    def controller_log(self):
        logs = [pod.containers["controller"].log for pod in list(self.kubelet.pods.values())
                if "controller" in pod.containers and not pod.deleted.is_set()]
        return logs[-1].read_text() if logs and logs[-1].exists() else ""

    def settled(self, count):
        """Waits for that many current, ready pods that all vote, and returns their member IDs by name."""
        def members():
            assert not self.kubelet.errors, self.kubelet.errors
            item = self.api.call("GET", STATEFULSET)
            status = item["status"]
            pods = self.api.call("GET", f"{CORE}/pods?labelSelector=app.kubernetes.io/component=member")["items"]
            if (status.get("observedGeneration") != item["metadata"]["generation"] or len(pods) != count
                    or any("deletionTimestamp" in pod["metadata"] for pod in pods)
                    or {status.get(key) for key in ("replicas", "readyReplicas")} != {count}
                    or not self.is_rolled_out()):
                return None
            rows = [row for row in self.ctl("member", "list") or [] if not row.get("storage")]
            if len(rows) != count or any(set(row["groups"].values()) != {"voter"} or not row["name"] for row in rows):
                return None
            return self.ctl("status", ordinals=range(count)) and {row["name"]: row["id"] for row in rows}

        return wait(f"{count} ready voters", members, patience=2)

    def container(self, ordinal):
        return self.kubelet.pod(f"spine-{ordinal}").containers["spined"]

    def log(self, ordinal):
        path = self.container(ordinal).log
        return path.read_text() if path.exists() else ""

    def delete_pods(self, *ordinals, volumes=False):
        """Returns once their successors exist."""
        old = {ordinal: self.container(ordinal) for ordinal in ordinals}
        for ordinal in ordinals:
            if volumes:
                self.api.call("DELETE", f"{CORE}/persistentvolumeclaims/data-spine-{ordinal}")
            self.api.call("DELETE", f"{CORE}/pods/spine-{ordinal}")
        wait("new pods", lambda: all(self.container(ordinal) is not old[ordinal] for ordinal in ordinals))


class Writer(threading.Thread):
    """Writes about ten new keys a second through the JSON gateway, and remembers those that were acknowledged."""

    def __init__(self, release):
        super().__init__(daemon=True)
        self.release, self.context = release, release.tls("spine-client-ca", "spine-admin")
        self.acknowledged = []
        self.is_stopping = False

    def connect(self, ordinal):
        """Logs in, and returns a function that posts a request."""
        connection = http.client.HTTPSConnection(host(ordinal), 2379, timeout=10, context=self.context)
        headers = {}

        def post(path, body):
            connection.request("POST", f"/v3/{path}", json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read()
            if response.status != 200:
                raise OSError(f"{response.status} {text}")
            return json.loads(text)

        token = post("auth/authenticate", {"name": "root", "password": self.release.password})["token"]
        headers["Authorization"] = f"Bearer {token}"
        return post

    def run(self):
        number = 0
        while not self.is_stopping:
            try:
                number += 1
                post = self.connect(number % 3)
                while not self.is_stopping:
                    key = base64.b64encode(f"load/{secrets.token_hex(8)}".encode()).decode()
                    post("kv/put", {"key": key, "value": key})
                    self.acknowledged.append(key)
                    time.sleep(0.1)
            except (OSError, http.client.HTTPException):
                time.sleep(0.5)

    def verify(self, count):
        """Waits for more writes, then finds every acknowledged one at each of `count` members."""
        before = len(self.acknowledged)
        wait("more writes", lambda: len(self.acknowledged) >= before + 3)
        expected = set(self.acknowledged)
        everything = {"key": base64.b64encode(b"load/").decode(), "range_end": base64.b64encode(b"load0").decode()}
        for ordinal in range(count):
            rows = self.connect(ordinal)("kv/range", everything)["kvs"]
            lost = expected - {row["key"] for row in rows if row["value"] == row["key"]}
            assert not lost, f"spine-{ordinal} lacks {len(lost)} of {len(expected)} acknowledged writes"
