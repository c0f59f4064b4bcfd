"""The options and fixtures of every process test."""

import os
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest
from lib import processes
from lib.spinectl import Spinectl

from Harness import ROOT
from Harness.cluster import Clusters


def pytest_addoption(parser):
    group = parser.getgroup("spine")
    group.addoption("--bin", type=Path, default=ROOT / ".build/bin", help="the directory of spined and spinectl")
    group.addoption("--full", action="store_true", help="add the long tests, and use the large sizes")
    group.addoption("--cores", type=int, help="give every server the thread pools of a machine with this many cores")
    group.addoption("--seed", type=int, help="repeat a test that draws a random seed")
    group.addoption("--released", type=Path, help="the directory of a release's programs, for the upgrade tests")
    group.addoption("--simulator", type=Path, help="the program `simulate`")
    group.addoption("--planted", type=Path, help="the program `simulate` with the planted bugs")


def pytest_configure(config):
    # Variables reach every server, and released ones ignore them. Many servers share this machine.
    cores = config.option.cores or int(os.environ.get("SPINED_CORES") or 2)
    os.environ["SPINED_CORES"] = str(cores)
    os.environ.setdefault("SPINED_MEMORY_BYTES", str(max(3 << 30, cores << 28)))
    if config.option.full:
        os.environ["SPINE_TEST_LARGE"] = "1"


def pytest_collection_modifyitems(config, items):
    """A long test also runs when it is asked for by name."""
    if config.option.full or config.option.keyword or any("::" in word for word in config.args):
        return
    config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("full")])
    items[:] = [item for item in items if not item.get_closest_marker("full")]


@pytest.fixture(scope="session")
def binaries(pytestconfig):
    path = pytestconfig.option.bin.resolve()
    if not (path / "spined").exists():
        pytest.exit(f"{path} has no spined: run `Cluster/run test`, or pass --bin DIR", pytest.ExitCode.USAGE_ERROR)
    return path


@pytest.fixture(scope="session")
def spinectl(binaries):
    """Not bound to a cluster."""
    return Spinectl(binaries)


@pytest.fixture
def seed(pytestconfig):
    """Random, unless --seed names it."""
    value = pytestconfig.option.seed
    value = int.from_bytes(os.urandom(4)) >> 1 if value is None else value
    print(f"repeat with --seed {value}")
    return value


@contextmanager
def scratch():
    with tempfile.TemporaryDirectory() as name:
        path = Path(name).resolve()
        try:
            yield path
        finally:
            processes.end_all(within=path)


@pytest.fixture
def folder():
    """An empty directory. Processes that log into it end with the test."""
    with scratch() as path:
        yield path


@pytest.fixture(scope="module")
def module_folder():
    """The same, for all tests of a file."""
    with scratch() as path:
        yield path


@pytest.fixture
def clusters(folder, binaries):
    """Makes clusters that end with the test."""
    with Clusters(folder, binaries) as made:
        yield made


@pytest.fixture(scope="module")
def module_clusters(module_folder, binaries):
    """Makes clusters that the tests of a file share."""
    with Clusters(module_folder, binaries) as made:
        yield made


@pytest.fixture(scope="module")
def cluster(module_clusters):
    """Three serving members that the tests of a file share. A test leaves them serving."""
    return module_clusters.serving()


@pytest.fixture(scope="module")
def single(module_clusters):
    """The same with one member."""
    return module_clusters.serving(nodes=1)
