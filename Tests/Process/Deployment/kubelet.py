"""Stands in for the nodes of a cluster: their kubelets, the volume provisioner and DNS. It enforces no network policy,
resource limit or liveness probe."""

import shutil
import threading
import time

from Deployment.pods import BRIDGE, Pod
from Deployment.tools import run

ZONE = "topology.kubernetes.io/zone"
NODES = {f"node-{zone}{number}": f"eu-west-2{zone}" for zone in "abc" for number in (1, 2, 3)}


def create_network():
    run("ip", "-batch", "-", input=f"link add pods address 02:00:00:00:00:01 type bridge\n"
                                   f"address add {BRIDGE}/24 dev pods\nlink set pods up\n")


class Kubelet(threading.Thread):
    def __init__(self, api, folder, images):
        super().__init__(daemon=True)
        self.api, self.folder, self.binaries = api, folder, folder / "image" / "test"
        self.pods = {}
        # The names of pods whose containers are not started.
        self.held = set()
        self.errors = []
        # For each deleted pod whose spined was running: its name, and the other member pods that were not ready.
        self.stops = []
        self.is_stopping = False
        for name in ("root", "etc"):
            (folder / name).mkdir(parents=True)
        for tag, binaries in images.items():
            (folder / "image" / tag).mkdir(parents=True)
            for program in ("spined", "spinectl"):
                shutil.copy(binaries / program, folder / "image" / tag)
        (folder / "etc" / "nsswitch.conf").write_text("hosts: files\n")
        (folder / "etc" / "hosts").touch()
        self.hosts = folder / "hosts"
        self.hosts.touch()
        run("mount", "--bind", self.hosts, "/etc/hosts")
        api.call("POST", "/apis/storage.k8s.io/v1/storageclasses", {
            "metadata": {"name": "disk", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
            "provisioner": "test.example/disk", "volumeBindingMode": "WaitForFirstConsumer"})
        for name, zone in NODES.items():
            capacity = {"cpu": "64", "memory": "256Gi", "pods": "20"}
            api.call("POST", "/api/v1/nodes", {
                "metadata": {"name": name, "labels": {ZONE: zone, "kubernetes.io/hostname": name}},
                "status": {"capacity": capacity, "allocatable": capacity}})

    def volume(self, namespace, claim):
        item = self.api.call("GET", f"/api/v1/namespaces/{namespace}/persistentvolumeclaims/{claim}")
        return self.folder / f"volume-{item['metadata']['uid']}"

    def pod(self, name):
        """The latest pod with this name."""
        return [pod for pod in list(self.pods.values()) if pod.name == name][-1]

    def provision(self):
        for claim in self.api.call("GET", "/api/v1/persistentvolumeclaims")["items"]:
            metadata = claim["metadata"]
            node = metadata.get("annotations", {}).get("volume.kubernetes.io/selected-node")
            name = f"volume-{metadata['uid']}"
            if node is None or (self.folder / name).exists():
                continue
            (self.folder / name).mkdir()
            term = {"matchExpressions": [{"key": ZONE, "operator": "In", "values": [NODES[node]]}]}
            self.api.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": name}, "spec": {
                "capacity": claim["spec"]["resources"]["requests"], "accessModes": claim["spec"]["accessModes"],
                "storageClassName": "disk", "hostPath": {"path": str(self.folder / name)},
                "claimRef": {key: metadata[key] for key in ("name", "namespace", "uid")},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}})

    def publish(self, items):
        """Writes the records of headless Services."""
        lines = ["127.0.0.1 localhost"]
        services = {(item["metadata"]["namespace"], item["metadata"]["name"]): item["spec"]
                    for item in self.api.call("GET", "/api/v1/services")["items"]}
        for pod in filter(None, (self.pods.get(item["metadata"]["uid"]) for item in items)):
            service = services.get((pod.namespace, pod.spec.get("subdomain")))
            if (service and service["clusterIP"] == "None"
                    and service["selector"].items() <= pod.item["metadata"]["labels"].items()
                    and (service.get("publishNotReadyAddresses") or pod.reported == ("Running", True))):
                lines.append(f"{pod.address} {pod.name}.{pod.spec['subdomain']}.{pod.namespace}.svc.cluster.local")
        # In place, because the file is bind-mounted, and padded, so that it is never seen empty.
        with self.hosts.open("r+") as file:
            file.write("\n".join(lines).ljust(2047) + "\n")

    def record_stop(self, stopping):
        latest = {pod.name: pod for pod in self.pods.values() if "spined" in pod.containers}
        if stopping.name in latest and stopping.containers["spined"].started:
            self.stops.append((stopping.name, [name for name, pod in latest.items() if pod is not stopping
                                               and (pod.deleted.is_set() or not pod.containers["spined"].ready)]))

    def run(self):
        while not self.is_stopping:
            try:
                self.provision()
                items = [item for item in self.api.call("GET", "/api/v1/pods")["items"] if "nodeName" in item["spec"]]
                for item in items:
                    uid = item["metadata"]["uid"]
                    if uid not in self.pods:
                        self.pods[uid] = Pod(self, item, len(self.pods) + 2)
                        self.pods[uid].start()
                    if "deletionTimestamp" in item["metadata"] and not self.pods[uid].deleted.is_set():
                        self.record_stop(self.pods[uid])
                        self.pods[uid].deleted.set()
                self.publish(items)
            except (AssertionError, OSError) as error:
                self.errors.append(repr(error))
            time.sleep(1)

    def logs(self):
        """The errors, and the last lines of the live containers."""
        parts = list(self.errors)
        for pod in list(self.pods.values()):
            for container in pod.containers.values():
                if pod.is_alive() and container.log.exists():
                    parts += [f"--- {container.log}", *container.log.read_text().splitlines()[-8:]]
        return "\n".join(parts)

    def stop(self):
        self.is_stopping = True
        self.join()
        for pod in self.pods.values():
            self.held.add(pod.name)
            for container in pod.containers.values():
                if container.is_running():
                    container.process.kill()
                    container.process.wait()
