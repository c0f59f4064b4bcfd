"""Writes the baseline of swift_api_test.py from a debug build of a release.

    /usr/bin/python3 Tests/Process/Compatibility/make_api_baseline.py --bin DIR VERSION

`Cluster/run upgrade-test` unpacks the newest release into .build; `swift build` there adds its libraries.
Run it again when a new toolchain prints declarations differently.
"""

import argparse
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from Compatibility import swift_api
from Compatibility.releases import RELEASES


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", type=Path, required=True, help="a debug build of the release")
    parser.add_argument("version", choices=RELEASES)
    options = parser.parse_args()
    release = RELEASES[options.version]
    with tempfile.TemporaryDirectory() as name:
        facts = swift_api.extract(swift_api.import_flags(options.bin.resolve()), Path(name), swift_api.products(release))
    baseline = release.folder / "swift-api.txt"
    baseline.parent.mkdir(exist_ok=True)
    baseline.write_text("".join(f"{fact}\n" for fact in sorted(facts)))
    print(f"wrote {len(facts)} lines to {baseline}")


if __name__ == "__main__":
    main()
