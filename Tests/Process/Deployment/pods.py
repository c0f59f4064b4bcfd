"""Runs a pod's containers as processes, from the pod's specification alone.

A pod gets a network namespace with a new address. A container gets PID and mount namespaces, a read-only root with the
host's programs, its volumes, and the pod's user without capabilities.
"""

import base64
import os
import re
import shlex
import shutil
import signal
import subprocess
import threading
import time
import urllib.request
from contextlib import suppress
from pathlib import Path

from Deployment.tools import run

BRIDGE = "10.244.0.1"
# Stand in for the image. The Swift runtime of a development build is under /opt or /usr.
IMAGE_DIRECTORIES = [name for name in ("/usr", "/bin", "/sbin", "/lib", "/lib64", "/opt") if os.path.exists(name)]


class Container:
    def __init__(self, pod, spec):
        self.pod, self.spec = pod, spec
        self.process = None
        self.starts = self.failures = 0
        self.started = self.ready = False
        self.log = pod.folder / f"{spec['name']}.log"

    def environment(self):
        values = {"PATH": "/image:/usr/sbin:/usr/bin:/bin", "KUBERNETES_SERVICE_HOST": BRIDGE,
                  "KUBERNETES_SERVICE_PORT": "6443", "AWS_EC2_METADATA_DISABLED": "true"}
        for source in self.spec.get("envFrom", []):
            values |= {key: text.decode() for key, text in self.pod.read("secrets", source["secretRef"]["name"]).items()}
        for variable in self.spec.get("env", []):
            if "resourceFieldRef" in variable.get("valueFrom", {}):
                # Only whole numbers without a unit are modelled.
                kind, resource = variable["valueFrom"]["resourceFieldRef"]["resource"].split(".")
                values[variable["name"]] = str(int(self.spec["resources"].get(kind, {}).get(resource, 0)))
            elif "valueFrom" in variable:
                values[variable["name"]] = self.pod.field(variable["valueFrom"]["fieldRef"]["fieldPath"])
            else:
                values[variable["name"]] = variable.get("value", "")
        return values

    def as_user(self, command):
        security = self.pod.spec["securityContext"]
        return ["setpriv", f"--reuid={security['runAsUser']}", f"--regid={security['runAsGroup']}",
                f"--groups={security['fsGroup']}", "--bounding-set=-all", "--no-new-privs", "--pdeathsig", "keep", *command]

    def spawn(self, command, output):
        kubelet = self.pod.kubelet
        root = kubelet.folder / "root"
        mounts = [(name, name, True) for name in IMAGE_DIRECTORIES] + [("/dev", "/dev", False)]
        image = kubelet.folder / "image" / self.spec["image"].rpartition(":")[2]
        mounts += [(image, "/image", True), (kubelet.hosts, "/etc/hosts", True)]
        mounts += [(self.pod.volumes[mount["name"]], mount["mountPath"], mount.get("readOnly", False))
                   for mount in self.spec["volumeMounts"]]
        steps = [["mount", "-t", "tmpfs", "-o", "mode=755", "root", root],
                 ["mkdir", "-p", f"{root}/proc", *(f"{root}{to}" for _, to, _ in mounts if to != "/etc/hosts")],
                 ["cp", "-r", kubelet.folder / "etc", root], ["mount", "-t", "proc", "proc", f"{root}/proc"]]
        steps += [["mount", "--bind", "-o", "ro" if read_only else "rw", source, f"{root}{to}"]
                  for source, to, read_only in mounts]
        steps += [["mount", "-o", "remount,ro", root],
                  ["exec", "unshare", "--root", root, "--wd", self.spec.get("workingDir", "/"), *self.as_user(command)]]
        script = " && ".join(shlex.join(map(str, step)) for step in steps)
        return subprocess.Popen(
            ["nsenter", f"--net=/proc/{self.pod.sandbox.pid}/ns/net", "unshare", "--mount", "--pid", "--kill-child",
             "sh", "-c", script], env=self.environment(), stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def start(self):
        with self.log.open("ab") as output:
            self.process = self.spawn(self.spec["command"] + self.spec.get("args", []), output)
        self.starts += 1
        self.started = self.ready = False

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def first_process(self):
        """The ID of the container's process 1, or None."""
        for status in Path("/proc").glob("[0-9]*/status"):
            with suppress(OSError):
                if f"\nPPid:\t{self.process.pid}\n" in status.read_text():
                    return int(status.parent.name)
        return None

    def send(self, number):
        pid = self.first_process()
        with suppress(OSError):
            if pid:
                os.kill(pid, number)

    def execute(self, *command):
        """Like `kubectl exec`; returns the exit code and the output."""
        pid = self.first_process()
        if not pid or not os.path.exists(os.path.join(f"/proc/{pid}/root", "image")):
            return 1, "the container is not running"
        process = subprocess.Popen(
            ["nsenter", f"--target={pid}", "--net", "--mount", "--pid", "--root", "--wd", *self.as_user(command)],
            env=self.environment(), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        out, errors = process.communicate()
        return process.returncode, (out + errors).decode()

    def probe(self, kind):
        probe = self.spec.get(kind)
        if probe is None:
            return True
        if "exec" in probe:
            return self.execute(*probe["exec"]["command"])[0] == 0
        port = next(port["containerPort"] for port in self.spec["ports"] if port["name"] == probe["httpGet"]["port"])
        try:
            urllib.request.urlopen(f"http://{self.pod.address}:{port}{probe['httpGet']['path']}",
                                   timeout=probe["timeoutSeconds"]).close()
        except OSError:
            return False
        return True

    def check_readiness(self):
        self.failures = 0 if self.started and self.probe("readinessProbe") else self.failures + 1
        self.ready = not self.failures or (self.ready and self.failures < self.spec["readinessProbe"]["failureThreshold"])

    def stop(self, deadline):
        if not self.is_running():
            return
        hook = self.spec.get("lifecycle", {}).get("preStop")
        if hook:
            with self.log.open("ab") as output:
                process = self.spawn(hook["exec"]["command"], output)
            while process.poll() is None and self.is_running() and time.monotonic() < deadline:
                time.sleep(0.1)
            process.kill()
        self.send(signal.SIGTERM)
        while self.is_running() and time.monotonic() < deadline:
            time.sleep(0.1)
        if self.is_running():
            self.pod.kubelet.errors.append(f"{self.pod.name}/{self.spec['name']} outlasted its grace period")
            self.process.kill()


class Pod(threading.Thread):
    def __init__(self, kubelet, item, number):
        super().__init__(daemon=True)
        self.kubelet, self.item, self.spec, self.number = kubelet, item, item["spec"], number
        self.name, self.namespace = item["metadata"]["name"], item["metadata"]["namespace"]
        self.path = f"/api/v1/namespaces/{self.namespace}/pods/{self.name}"
        self.address = f"10.244.0.{number}"
        self.folder = kubelet.folder / f"{number}-{self.name}"
        self.folder.mkdir()
        self.containers = {spec["name"]: Container(self, spec) for spec in self.spec["containers"]}
        self.volumes, self.contents, self.listed = {}, {}, {}
        self.deleted = threading.Event()
        self.sandbox = self.token = self.reported = self.statuses = None

    def field(self, path):
        label = re.fullmatch(r"metadata\.labels\['(.*)'\]", path)
        if label:
            return self.item["metadata"]["labels"].get(label[1], "")
        part, key = path.split(".")
        return self.item[part][key]

    def read(self, kind, name):
        if kind not in self.listed:
            items = self.kubelet.api.call("GET", f"/api/v1/namespaces/{self.namespace}/{kind}")["items"]
            self.listed[kind] = {item["metadata"]["name"]: item for item in items}
        item = self.listed[kind].get(name)
        decode = base64.b64decode if kind == "secrets" else str.encode
        return item and {key: decode(text) for key, text in item["data"].items()}

    def project(self, source):
        """The files of one source of a volume."""
        if "serviceAccountToken" in source:
            account = f"/api/v1/namespaces/{self.namespace}/serviceaccounts/{self.spec['serviceAccountName']}"
            self.token = self.token or self.kubelet.api.call("POST", f"{account}/token", {"spec": {}})["status"]["token"]
            return {source["serviceAccountToken"]["path"]: self.token.encode()}
        if "downwardAPI" in source:
            return {item["path"]: self.field(item["fieldRef"]["fieldPath"]).encode()
                    for item in source["downwardAPI"]["items"]}
        kind, reference = ("secrets", source["secret"]) if "secret" in source else ("configmaps", source["configMap"])
        data = self.read(kind, reference.get("name") or reference["secretName"])
        if data is None:
            assert reference.get("optional"), f"{self.name}: no {reference}"
            return {}
        return {item["path"]: data[item["key"]] for item in reference["items"]} if "items" in reference else data

    def sync_volumes(self):
        """Creates the volumes, or updates their files as the kubelet does: by replacing the link `..data`."""
        self.listed = {}
        group = self.spec["securityContext"]["fsGroup"]
        for volume in self.spec["volumes"]:
            name = volume["name"]
            settings = volume.get("projected") or volume.get("secret") or volume.get("configMap")
            folder = self.folder / name
            if "persistentVolumeClaim" in volume or "ephemeral" in volume:
                claim = volume.get("persistentVolumeClaim", {}).get("claimName", f"{self.name}-{name}")
                folder = self.kubelet.volume(self.namespace, claim)
            if name not in self.volumes:
                folder.mkdir(exist_ok=True)
                os.chown(folder, 0, group)
                folder.chmod(0o2775)
                self.volumes[name] = folder
            if settings is None:
                continue
            files = {path: data for source in settings.get("sources", [volume])
                     for path, data in self.project(source).items()}
            if files == self.contents.get(name):
                continue
            self.contents[name] = files
            version = folder / f"..{time.time_ns()}"
            for path, data in files.items():
                (version / path).parent.mkdir(parents=True, exist_ok=True)
                (version / path).write_bytes(data)
                (version / path).chmod(settings["defaultMode"])
            (folder / "..next").symlink_to(version.name)
            (folder / "..next").rename(folder / "..data")
            for top in {Path(path).parts[0] for path in files} - set(os.listdir(folder)):
                (folder / top).symlink_to(f"..data/{top}")

    def connect(self):
        self.sandbox = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec sleep infinity"],
                                        stdout=subprocess.PIPE)
        self.sandbox.stdout.readline()
        run("ip", "link", "add", f"pod{self.number}", "up", "master", "pods", "type", "veth",
            "peer", "name", "eth0", "netns", self.sandbox.pid)
        run("nsenter", f"--net=/proc/{self.sandbox.pid}/ns/net", "ip", "-batch", "-",
            input=f"link set lo up\naddress add {self.address}/24 dev eth0\nlink set eth0 up\n")

    def report(self, phase, ready):
        statuses = [{"name": name, "image": container.spec["image"], "ready": container.ready, "started": container.started}
                    for name, container in sorted(self.containers.items())]
        if (phase, ready) != self.reported or statuses != self.statuses:
            self.reported, self.statuses = (phase, ready), statuses
            condition = {"type": "Ready", "status": str(ready),
                         "lastTransitionTime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())}
            self.kubelet.api.call("PATCH", f"{self.path}/status", {"status": {
                "phase": phase, "conditions": [condition], "containerStatuses": statuses}})

    def supervise(self):
        """Returns when the pod is deleted or has run to completion."""
        containers = self.containers.values()
        while not self.deleted.is_set():
            self.sync_volumes()
            for container in containers:
                if container.is_running():
                    container.started = container.started or container.probe("startupProbe")
                    container.check_readiness()
                elif container.starts and self.spec["restartPolicy"] == "Never":
                    self.report("Failed" if container.process.returncode else "Succeeded", False)
                    return
                elif self.name not in self.kubelet.held:
                    container.start()
                else:
                    container.started = container.ready = False
            ready = all(container.ready for container in containers)
            self.report("Running", ready)
            self.deleted.wait(5 if ready else 2)

    def run(self):
        try:
            self.connect()
            self.supervise()
            self.deleted.wait()
            deadline = time.monotonic() + self.spec["terminationGracePeriodSeconds"]
            # The kubelet stops containers concurrently; the hook of the first must not rely on the others.
            for container in reversed(self.containers.values()):
                container.stop(deadline)
            self.sandbox.kill()
            for name in self.contents:
                shutil.rmtree(self.volumes[name])
            self.kubelet.api.call("DELETE", f"{self.path}?gracePeriodSeconds=0")
        except (AssertionError, OSError, KeyError) as error:
            self.kubelet.errors.append(f"{self.name}: {error!r}")
