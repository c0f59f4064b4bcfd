"""A local cluster whose members are changed with spinectl, and a load that must see no error."""

import argparse
import json
import shlex
import subprocess
import sys
import urllib.error
from contextlib import contextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Cluster"))
from lib import etcd, processes, watchdog
from lib.checks import Checks
from lib.cluster import free_base_port, http_get
from lib.growing import PATIENCE, GrowingCluster

__all__ = ["Checks", "etcd", "processes"]


def binaries():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    processes.exit_on_signals()
    return parser.parse_args().bin.resolve()


def eventually(what, condition):
    return processes.wait_until(what, condition, PATIENCE, pause=0.2)


def get(node, path):
    """The status and the body; status 0 if nothing listens."""
    try:
        return 200, http_get(node.client + path, 15).decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError:
        return 0, ""


def metric(node, name):
    lines = [line for line in get(node, "/metrics")[1].splitlines() if line.split(" ")[0] == name]
    return float(lines[0].split(" ")[1]) if lines else None


def log(node):
    return (node.folder / "log").read_text()


class OperatedCluster(GrowingCluster):
    def __init__(self, folder, binaries, flags=()):
        super().__init__(folder, binaries / "spined", free_base_port(8), flags=flags)
        self.binaries = binaries
        self.printed = {}

    def command(self, node):
        """With the flags that spinectl printed, and no other that says who the node is."""
        if node.name not in self.printed:
            return super().command(node)
        return [self.server, "--data-dir", node.data, "--listen-client-urls", node.client, "--listen-peer-urls", node.peer,
                "--listen-fhir-urls", node.fhir.removesuffix("/fhir"), *self.printed[node.name], *self.flags]

    def spinectl(self, *words, code=0, at=None):
        endpoints = ",".join(node.endpoint for node in at or self.nodes if node.running())
        result = subprocess.run([self.binaries / "spinectl", *words, "--endpoints", endpoints, "--timeout", "30"],
                                capture_output=True, text=True, timeout=PATIENCE, check=False)
        assert code is None or result.returncode == code, result
        return result

    def json(self, *words, at=None):
        return json.loads(self.spinectl(*words, "-o", "json", at=at).stdout)

    def refuses(self, *words, saying, code=1):
        before = self.listed()
        said = self.spinectl(*words, code=code).stderr
        assert saying in said, said
        assert self.listed() == before

    def listed(self, at=None):
        """Name (or ID) -> row."""
        rows = self.json("member", "list", at=at)
        return {row["name"] if row["name"] and row["status"] != "leaving" else row["id"]: row for row in rows}

    def join(self, node, options):
        self.printed[node.name] = shlex.split(" ".join(options))
        if node not in self.nodes:
            self.nodes.append(node)
        self.start([node])

    def wait_settled(self, voters, standbys=()):
        """Until every running node lists exactly these members, in every group."""
        wanted = {node.name: {"voter"} for node in voters} | {node.name: {"learner"} for node in standbys}

        def states(node):
            result = self.spinectl("member", "list", "-o", "json", code=None, at=[node])
            rows = json.loads(result.stdout or "[]")
            return len(rows) == len(wanted) and {row["name"]: set(row["groups"].values()) for row in rows}

        for node in [*voters, *standbys]:
            eventually(f"{wanted} at {node.name}", lambda node=node: get(node, "/health")[0] == 200 and states(node) == wanted)

    def leads(self, node):
        return metric(node, "spine_groups_led")

    @contextmanager
    def load(self, nodes):
        """Writes and reads back through SpineClient."""
        # It expects its keys to be new.
        self.spinectl("del", "load/", "--prefix", at=nodes)
        load = subprocess.Popen([self.binaries / "clientload", "--tasks", "1", "--endpoints", ",".join(n.endpoint for n in nodes)],
                                stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        try:
            with watchdog.limit(PATIENCE):
                assert load.stdout.readline() == "ready\n"
            yield
            figures = json.loads(load.communicate(timeout=PATIENCE)[0].splitlines()[-1])
            assert not figures["wrong"] and figures["reads"] == sum(figures["writes"]) > 0, figures
        finally:
            load.kill()
            load.wait()


@contextmanager
def running(binaries, flags=()):
    with processes.scratch() as folder:
        cluster = OperatedCluster(Path(folder) / "cluster", binaries, flags)
        try:
            cluster.start()
            cluster.wait_settled(cluster.nodes)
            yield cluster
        finally:
            cluster.kill()
