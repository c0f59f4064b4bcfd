"""SpineClient's guide: its code is what is compiled, and does what it says, on this store and on etcd."""

import re
import subprocess
import textwrap

from Clients.support import new_etcd
from Harness import ROOT

GUIDES = [
    ROOT / "Sources/Client/SpineClient/SpineClient.docc/Guide.md",
    ROOT / "Sources/Client/SpineTesting/SpineTesting.docc/SpineTesting.md",
    ROOT / "Sources/Client/SpineFHIR/SpineFHIR.docc/SpineFHIR.md",
]
# fhir_client_test.py runs the second.
CODE = [ROOT / "Tests/Process/Clients/Guide/ClientGuide.swift", ROOT / "Tests/Process/Clients/Guide/FHIRGuide.swift"]


def run(binaries, cluster, *flags):
    cluster.serve()
    result = subprocess.run(
        [binaries / "clientguide", "--endpoints", ",".join(node.endpoint for node in cluster.nodes), *flags],
        capture_output=True, text=True, timeout=120)
    cluster.stop()
    assert result.returncode == 0 and result.stdout == "ok\n", result


def test_guide_shows_the_compiled_code():
    """The guide's code is what is compiled."""
    blocks = [block for guide in GUIDES for block in re.findall(r"```swift\n(.*?)```", guide.read_text(), re.S)]
    assert len(blocks) >= 12, len(blocks)
    code = "".join(path.read_text() for path in CODE)
    for block in blocks:
        assert textwrap.indent(block, " " * 8) in code, f"not in {CODE[0].parent}:\n{block}"


def test_guide_runs_on_this_store(binaries, clusters):
    """On this store it does what it says."""
    run(binaries, clusters.new(), "--records")


def test_guide_runs_on_etcd(binaries, clusters):
    """So it does on etcd, but for records."""
    run(binaries, new_etcd(clusters))
