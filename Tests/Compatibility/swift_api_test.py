"""The public Swift API of releases 0.1.0 (998d1de) and 0.2.0 (960c5a2) is still in the modules of the build in --bin.

make_api_baseline.py regenerates a baseline. The comparison is by declaration, so it also rejects a new
parameter with a default value: add an overload instead.
"""

import pytest
from Compatibility import swift_api
from Harness.checks import check


@pytest.fixture(scope="module")
def current(binaries, module_folder):
    return swift_api.extract(swift_api.import_flags(binaries), module_folder)


@pytest.mark.parametrize("module", swift_api.PRODUCTS)
@pytest.mark.parametrize("commit", swift_api.BASELINES)
def test_a_module_keeps_its_released_api(current, commit, module):
    with check(f"{module} keeps its API of {commit}"):
        released = set(swift_api.BASELINES[commit].read_text().splitlines())
        before, after = ({fact for fact in facts if fact.startswith(f"{module}.")} for facts in (released, current))
        assert before, f"the baseline has no declaration of {module}"
        breaks = swift_api.breaks(before, after)
        assert not breaks, "\n".join(breaks)
