"""The two builds of the simulator."""

import pytest


@pytest.fixture(scope="session")
def simulator(pytestconfig):
    if not pytestconfig.option.simulator:
        pytest.skip("pass --simulator=PATH, an optimised `simulate`; `Cluster/run test` builds one")
    return pytestconfig.option.simulator.resolve()


@pytest.fixture(scope="session")
def planted(pytestconfig):
    if not pytestconfig.option.planted:
        pytest.skip("pass --planted=PATH, `simulate` with the trait PlantedBugs; `Cluster/run test --full` builds one")
    return pytestconfig.option.planted.resolve()
