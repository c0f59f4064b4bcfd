"""What the tests of this folder share: required tools, etcd to compare with, and refused calls."""

import re
import shutil
from pathlib import Path

import pytest
from Harness.calls import failure

PACKAGES = {"etcd": "etcd-server", "etcdctl": "etcd-client", "h2load": "nghttp2-client"}


def needs(*programs):
    """Skips the test unless all are installed."""
    if missing := [PACKAGES.get(program, program) for program in programs if not shutil.which(program)]:
        pytest.skip(f"install the Debian packages: {' '.join(missing)}")


def new_etcd(clusters, server=None, **options):
    """A cluster of Debian's etcd, or of the etcd at `server`. It is not started."""
    if server is None:
        needs("etcd")
    cluster = clusters.new(**options)
    cluster.server, cluster.is_etcd = Path(server or shutil.which("etcd")), True
    return cluster


def refused(code, text, call):
    """The gRPC call must fail with this status code and a message that contains `text`. Returns the message."""
    found, message = failure(call)
    assert found == code.name and text in message, (found, message)
    return message


def resident_bytes(node, field="VmRSS"):
    return 1024 * int(re.search(rf"{field}:\s+(\d+)", Path(f"/proc/{node.pid}/status").read_text())[1])
