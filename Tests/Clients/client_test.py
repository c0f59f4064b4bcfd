"""SpineClient's guide: its code is what is compiled, and does what it says, on this store and on etcd."""

import argparse
import re
import shutil
import subprocess
import sys
import textwrap
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
sys.path.insert(0, str(ROOT / "Cluster"))
from lib import processes  # noqa: E402
from lib.checks import Checks  # noqa: E402
from lib.cluster import LocalCluster  # noqa: E402

GUIDES = [
    ROOT / "Sources/Client/SpineClient/SpineClient.docc/Guide.md",
    ROOT / "Sources/Client/SpineTesting/SpineTesting.docc/SpineTesting.md",
]
CODE = ROOT / "Tests/Clients/Guide/ClientGuide.swift"


def run(binaries, cluster, *flags):
    cluster.start()
    cluster.wait_serving()
    result = subprocess.run(
        [binaries / "clientguide", "--endpoints", ",".join(node.endpoint for node in cluster.nodes), *flags],
        capture_output=True, text=True, timeout=120)
    cluster.stop()
    assert result.returncode == 0 and result.stdout == "ok\n", result


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    binaries = parser.parse_args().bin.resolve()
    processes.exit_on_signals()
    checks = Checks("client")
    with checks.check("the guide's code is what is compiled"):
        blocks = [block for guide in GUIDES for block in re.findall(r"```swift\n(.*?)```", guide.read_text(), re.S)]
        assert len(blocks) >= 12, len(blocks)
        code = CODE.read_text()
        for block in blocks:
            assert textwrap.indent(block, " " * 8) in code, f"not in {CODE.name}:\n{block}"
    with processes.scratch() as folder:
        with checks.check("on this store it does what it says"):
            run(binaries, LocalCluster(Path(folder) / "ours", binaries / "spined"), "--records")
        if shutil.which("etcd"):
            with checks.check("so it does on etcd, but for records"):
                run(binaries, LocalCluster(Path(folder) / "etcd", shutil.which("etcd")))
        else:
            checks.skip("the guide on etcd", "Debian's etcd-server is not installed")
    checks.finish()


if __name__ == "__main__":
    main()
