"""Members as spinectl shows them, and a load that must see no error."""

import json
import subprocess
import urllib.error
from contextlib import contextmanager

from Harness.calls import PATIENCE, eventually
from lib import watchdog
from lib.cluster import http_get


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


def refuses(cluster, *words, saying, code=1):
    """The command fails, and changes no member."""
    before = listed(cluster)
    said = cluster.run(*words, code=code).stderr
    assert saying in said, said
    assert listed(cluster) == before


def listed(cluster, at=None):
    """Name (or ID) -> row."""
    rows = cluster.json("member", "list", at=at)
    return {row["name"] if row["name"] and row["status"] != "leaving" else row["id"]: row for row in rows}


def wait_settled(cluster, voters, standbys=()):
    """Until every running node lists exactly these members, in every group."""
    wanted = {node.name: {"voter"} for node in voters} | {node.name: {"learner"} for node in standbys}

    def states(node):
        result = cluster.run("member", "list", "-o", "json", at=[node])
        rows = json.loads(result.stdout or "[]")
        return len(rows) == len(wanted) and {row["name"]: set(row["groups"].values()) for row in rows}

    for node in [*voters, *standbys]:
        eventually(f"{wanted} at {node.name}", lambda node=node: get(node, "/health")[0] == 200 and states(node) == wanted)


def leads(node):
    return metric(node, "spine_groups_led")


@contextmanager
def load(cluster, nodes):
    """Writes and reads back through SpineClient."""
    # It expects its keys to be new.
    cluster.ok("del", "load/", "--prefix", at=nodes)
    load = subprocess.Popen([cluster.binaries / "clientload", "--tasks", "1", "--endpoints", ",".join(n.endpoint for n in nodes)],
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


def settled(clusters, flags=()):
    """A new cluster of three voters."""
    cluster = clusters.new(flags=flags)
    cluster.start()
    wait_settled(cluster, cluster.nodes)
    return cluster
