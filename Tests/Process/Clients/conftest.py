"""Fixtures that several files of this folder share."""

import pytest


@pytest.fixture
def etcd3(monkeypatch):
    """Debian's python3-etcd3, whose generated messages are older than the protobuf library beside it."""
    monkeypatch.setenv("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python")
    return pytest.importorskip("etcd3", reason="install the Debian package python3-etcd3")
