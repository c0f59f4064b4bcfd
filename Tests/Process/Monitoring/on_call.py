"""An operator who waits for an alert, and runs the commands of its runbook section."""

import os
import re
import subprocess
from contextlib import contextmanager

from Harness.checks import check
from lib import processes
from lib.backups import endpoints
from lib.secured import SecuredCluster
from Monitoring.monitoring import PATIENCE, Prometheus, runbook

# The roles that the runbook's sections name.
USERS = {"operator": ["operator"], "auditor": ["auditor"], "backup": ["backup"], "recovery": ["recovery", "auditor"]}


class OnCall:
    def __init__(self, clusters):
        self.clusters, self.binaries, self.folder = clusters, clusters.binaries, clusters.folder
        self.followed = set()
        self.cluster = self.prometheus = None

    @contextmanager
    def watching(self, cluster, is_healthy=True):
        """Starts the cluster and a Prometheus for it."""
        self.cluster, self.prometheus = cluster, None
        try:
            cluster.start()
            if is_healthy:
                cluster.wait_serving()
            self.prometheus = Prometheus(cluster.folder / "prometheus", {cluster.folder.name: cluster},
                                         cluster.certificates / "ca.pem" if cluster.secure else None)
            yield cluster
        finally:
            cluster.kill()
            if self.prometheus:
                processes.end(self.prometheus.process)

    def ctl(self, *words):
        """Runs `spinectl` as root."""
        if isinstance(self.cluster, SecuredCluster):
            return self.cluster.ctl("root").ok(*words, *endpoints(self.cluster)).stdout
        return self.cluster.ok(*words)

    def follow(self, alert, shows, node=None, user="operator", meanwhile=None, repair=None, variables=None, **labels):
        """Waits until the alert is pending, and runs its section, whose output must match `shows`.

        meanwhile: called repeatedly while waiting. repair: a step that the section describes in words.
        """
        with check(f"{alert} is raised, and its runbook section works"):
            def is_raised():
                if meanwhile:
                    meanwhile()
                return self.prometheus.alerts(alert)

            processes.wait_until(alert, is_raised, 2 * PATIENCE, pause=0.3)
            summary = self.prometheus.wait_alert(alert, **labels)["annotations"]["summary"]
            if repair:
                repair()
            output = self.run_section(alert, node or self.cluster.nodes[0], user, variables or {})
            print(f"        {summary}", flush=True)
            assert re.search(shows, output), f"{shows!r} is not in:\n{output}"
        self.followed.add(alert)

    def run_section(self, alert, node, user, variables):
        script = "".join(re.findall(r"(?ms)^```sh\n(.*?)^```", runbook()[alert]))
        environment = os.environ | {
            "PATH": f"{self.binaries}:{os.environ['PATH']}", "no_proxy": "127.0.0.1", "MEMBER": node.client,
            "ENDPOINTS": ",".join(self.cluster.endpoints), "DATA_DIR": str(node.data), "FHIR": node.fhir, "TOKEN": "unused"}
        if isinstance(self.cluster, SecuredCluster):
            environment["TOKEN"] = self.cluster.fhir_token("system/*.rs")
            environment["CURL_CA_BUNDLE"] = str(self.cluster.certificates / "ca.pem")
            environment["SPINE_CREDENTIALS_FILE"] = str(self.cluster.credentials_file(user))
        run = subprocess.run(["bash", "-euo", "pipefail", "-c", script], env=environment | variables, text=True, check=False,
                             stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=PATIENCE)
        assert run.returncode == 0, f"exit code {run.returncode} of:\n{script}{run.stdout}"
        print(script + run.stdout, flush=True)
        return run.stdout
