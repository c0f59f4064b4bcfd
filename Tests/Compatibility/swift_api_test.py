"""The public Swift API of releases 0.1.0 (998d1de) and 0.2.0 (960c5a2) is still in the modules of the build in --bin.

make_api_baseline.py regenerates a baseline. The comparison is by declaration, so it also rejects a new
parameter with a default value: add an overload instead.
"""

import argparse
import itertools
import sys
import tempfile
from pathlib import Path

from Compatibility import swift_api

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Cluster"))
from lib.checks import Checks


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    options = parser.parse_args()
    checks = Checks("Swift API of the releases")
    with tempfile.TemporaryDirectory() as scratch:
        current = swift_api.extract(swift_api.import_flags(options.bin.resolve()), Path(scratch))
    for (commit, baseline), module in itertools.product(swift_api.BASELINES.items(), swift_api.PRODUCTS):
        with checks.check(f"{module} keeps its API of {commit}"):
            released = set(baseline.read_text().splitlines())
            before, after = ({fact for fact in facts if fact.startswith(f"{module}.")} for facts in (released, current))
            assert before, f"the baseline has no declaration of {module}"
            breaks = swift_api.breaks(before, after)
            assert not breaks, "\n".join(breaks)
    checks.finish()


if __name__ == "__main__":
    main()
