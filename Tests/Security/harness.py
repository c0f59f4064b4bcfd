"""What the tests of access control share."""

import argparse
import json
import sys
import urllib.error
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
sys.path.insert(0, str(ROOT / "Cluster"))
import grpc
from lib import processes
from lib.checks import Checks
from lib.cluster import LocalCluster


def failure(call, *arguments, **named):
    """The status code's name and the message of a gRPC call that must fail."""
    try:
        result = call(*arguments, **named)
    except grpc.RpcError as error:
        return error.code().name, error.details()
    raise AssertionError(f"the call succeeded: {result!r:.300}")


def http(method, url, body=None, token=None, content_type="application/json"):
    """The status and the first line of the body, which for a stream is its first message."""
    headers = {"content-type": content_type} | ({"authorization": f"Bearer {token}"} if token else {})
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, headers, method=method)
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
            return response.status, response.readline().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def start(folder, binaries, nodes=1, **options):
    cluster = LocalCluster(folder, binaries / "spined", nodes=nodes, **options)
    cluster.start()
    cluster.wait_serving()
    return cluster


def main(title, run):
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    binaries = parser.parse_args().bin.resolve()
    processes.exit_on_signals()
    checks = Checks(title)
    with processes.scratch() as folder:
        run(checks, Path(folder), binaries)
    checks.finish()
