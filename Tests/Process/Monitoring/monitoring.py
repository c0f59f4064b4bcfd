"""The shipped monitoring files, and a Prometheus that uses them."""

import json
import os
import re
import shutil
import subprocess
import urllib.parse

import pytest
from Harness import ROOT
from lib import processes
from lib.cluster import free_base_port, http_get

FILES = ROOT / "Cluster" / "monitoring"
RUNBOOK = "docs/operations/alerts.md"
PATIENCE = 120


def program(name):
    return shutil.which(name, path=f"{ROOT / '.build/prometheus/usr/bin'}:{os.environ['PATH']}")


needs_prometheus = pytest.mark.skipif(not (program("prometheus") and program("promtool")),
                                      reason="needs prometheus and promtool, which `Cluster/run test` unpacks with apt")


def promtool(*words, text=None):
    return subprocess.run([program("promtool"), *map(str, words)], input=text, text=True, timeout=600, check=False,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT)


def load(name):
    yaml = pytest.importorskip("yaml", reason="install python3-yaml")
    return yaml.safe_load((FILES / name).read_text())


def rules():
    return [rule for group in load("alerts.yaml")["groups"] for rule in group["rules"]]


def runbook():
    """The text of each alert's section."""
    return dict(re.findall(r"(?ms)^### (\w+)\n(.*?)(?=^##|\Z)", (ROOT / RUNBOOK).read_text()))


def scrape(cluster, node):
    return cluster.get(f"{node.client}/metrics", PATIENCE).decode()


def sample(cluster, node, name):
    """The value of a sample, named with its labels; None if it is absent."""
    found = re.search(rf"(?m)^{re.escape(name)} (\S+)$", scrape(cluster, node))
    return float(found[1]) if found else None


def renew_peer_certificate(cluster, name, days):
    """Issues the member's peer certificate again, from the same CA."""
    node = next(node for node in cluster.nodes if node.name == name)
    folder = cluster.folder / f"renewed-{days}"
    folder.mkdir()
    for file in cluster.certificates.glob("*ca*.pem"):
        shutil.copy(file, folder)
    cluster.ctl("root").ok("cert", "create", "--dir", folder, "--member", f"{name}={node.peer}", "--days", days)
    for file in (f"peer-{name}-key.pem", f"peer-{name}.pem"):
        (folder / file).replace(cluster.certificates / file)


class Prometheus:
    """Runs the sample configuration, with its own targets and an interval of one second."""

    def __init__(self, folder, clusters, ca=None):
        """clusters: by the value of the label `cluster`. ca: a file, if they use TLS."""
        folder.mkdir()
        shutil.copy(FILES / "alerts.yaml", folder)
        configuration = load("prometheus.yaml")
        configuration["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        job = configuration["scrape_configs"][0]
        job["static_configs"] = [{"targets": cluster.endpoints, "labels": {"cluster": name}}
                                 for name, cluster in clusters.items()]
        if ca:
            shutil.copy(ca, folder / job["tls_config"]["ca_file"])
        else:
            job["scheme"] = "http"
            del job["tls_config"]
        (folder / "prometheus.yaml").write_text(json.dumps(configuration))
        self.address = f"127.0.0.1:{free_base_port(1)}"
        self.process = processes.start_owned(
            [program("prometheus"), f"--config.file={folder / 'prometheus.yaml'}",
             f"--storage.tsdb.path={folder / 'data'}", f"--web.listen-address={self.address}"], folder / "log")
        members = sum(len(cluster.nodes) for cluster in clusters.values())

        def has_scraped():
            assert self.process.poll() is None, (folder / "log").read_text()
            try:
                return len(self.query("up == 1")) == members
            except OSError:
                return False

        processes.wait_until("the first scrapes", has_scraped, PATIENCE, pause=0.5)

    def api(self, path, **parameters):
        url = f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        return json.loads(http_get(url, PATIENCE))["data"]

    def query(self, expression):
        return self.api("query", query=expression)["result"]

    def alerts(self, name=None):
        """The alerts that are pending or firing."""
        return [alert for alert in self.api("alerts")["alerts"] if name in (None, alert["labels"]["alertname"])]

    def wait_alert(self, name, seconds=PATIENCE, **labels):
        def find():
            return next((alert for alert in self.alerts(name) if labels.items() <= alert["labels"].items()), None)

        alert = processes.wait_until(f"{name} {labels}", find, seconds, pause=0.5)
        summary = alert["annotations"]["summary"]
        assert not re.search(r"<no value>|<error|  |^:| $", summary), f"a label or value is missing in {summary!r}"
        return alert

    def wait_cleared(self, name):
        processes.wait_until(f"the end of {name}", lambda: not self.alerts(name), PATIENCE, pause=0.5)
