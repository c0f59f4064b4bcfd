"""Prints an estimate of the time that a running `swift build` still needs, or nothing if there is no basis for one.

SwiftPM's own counter is of little use: its total grows, and most of its steps take no time. This compares the size of
the Swift files that have been compiled since the build began with the size of those that have not.
"""

import math
import shlex
import sys
import time
from pathlib import Path

# Larger files are tables or generated code, which compile quickly for their size.
BYTES_MAX = 30_000
# The share of the work below which an estimate is too rough to show.
SHARE_MIN = 0.05


def measure(products: Path, begun: float) -> tuple[int, int]:
    """Bytes compiled since `begun`, and bytes left."""
    done = left = 0
    for listing in products.glob("*.build/sources"):
        for source in map(Path, shlex.split(listing.read_text())):
            if not source.exists():
                continue
            output = listing.with_name(f"{source.name}.o")
            compiled = output.stat().st_mtime if output.exists() else 0
            size = min(source.stat().st_size, BYTES_MAX)
            if compiled >= begun:
                done += size
            elif compiled < source.stat().st_mtime:
                left += size
    return done, left


def main() -> None:
    products, begun = Path(sys.argv[1]), float(sys.argv[2])
    done, left = measure(products, begun)
    if left and done >= SHARE_MIN * (done + left):
        print(f"about {math.ceil((time.time() - begun) * left / done / 60)} min left")


if __name__ == "__main__":
    main()
