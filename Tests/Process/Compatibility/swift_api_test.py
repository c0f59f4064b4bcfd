"""The public Swift API of each release is still in the modules of the build in --bin.

make_api_baseline.py regenerates a baseline. The comparison is by declaration, so it also rejects a new
parameter with a default value: add an overload instead.
"""

import pytest
from Compatibility import swift_api
from Compatibility.releases import WITH_BASELINES
from Harness.checks import check


@pytest.fixture(scope="module")
def current(binaries, module_folder):
    return swift_api.extract(swift_api.import_flags(binaries), module_folder)


@pytest.mark.parametrize(("version", "module"), [(release.version, module) for release in WITH_BASELINES.values()
                                                 for module in swift_api.products(release)])
def test_a_module_keeps_its_released_api(current, version, module):
    with check(f"{module} keeps its API of {version}"):
        released = set((WITH_BASELINES[version].folder / "swift-api.txt").read_text().splitlines())
        before, after = ({fact for fact in facts if fact.startswith(f"{module}.")} for facts in (released, current))
        assert before, f"the baseline has no declaration of {module}"
        breaks = swift_api.breaks(before, after)
        assert not breaks, "\n".join(breaks)
