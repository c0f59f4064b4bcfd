"""Writes Cluster/compilers/hot-functions.txt: the functions of spined that the national mix runs (decision 0049).

It needs perf, and the release build. The next link of spined uses the new file.
"""

import argparse
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(ROOT / folder) for folder in ("Cluster", "Tests/Process")]
from lib import flames, processes
from suites import national, spine_people
from suites.national_cluster import NationalCluster
from suites.national_phases import Subject
from suites.national_requests import National

PATIENTS, RATE, SECONDS = 5_000, 300, 30
# A second. Fewer would miss the short functions, and each of those would keep a page of its own in use.
SAMPLES = 4999


def record(programs: Path, folder: Path) -> str:
    """Returns the stacks of all members, with the linker's names."""
    cluster, data = NationalCluster(folder / "cluster", programs), folder / "perf.data"
    subject = Subject(cluster, National(spine_people.population(1), PATIENTS, cluster.tokens, cluster.prescribers), cluster.cpu)
    recordings: list[Future[str]] = []
    try:
        national.prepare(subject)
        command = ["perf", "record", "--quiet", "--freq", SAMPLES, "--call-graph", "fp", "--output", data,
                   "--pid", ",".join(str(node.pid) for node in cluster.nodes), "--", "sleep", SECONDS]
        with ThreadPoolExecutor(1) as pool:
            subject.run_mix(RATE, SECONDS + 2, [(1, lambda: recordings.append(pool.submit(flames.run, command)))])
    finally:
        processes.end_all(folder)
    recordings[0].result()
    return str(flames.run(["perf", "script", "--input", data, "--fields", flames.FIELDS, "--no-inline", "--no-demangle"]))


def callers_first(frame: flames.Frame) -> Iterator[str]:
    """Each function is followed by those that it calls, the costliest first."""
    for (function, library), called in sorted(frame.calls.items(), key=lambda call: -call[1].samples):
        if library:
            yield function
        yield from callers_first(called)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True, help="the folder of spined and spinectl")
    options = parser.parse_args()
    processes.exit_on_signals()
    threads = flames.Frame()
    with tempfile.TemporaryDirectory(dir=ROOT / ".build") as folder:
        for thread, *calls in flames.stacks(record(options.bin.resolve(), Path(folder))):
            threads.add([thread, *(call for call in calls if call[1] == "spined" and call[0] != "[spined]")])
    if not (functions := dict.fromkeys(callers_first(threads))):
        sys.exit("perf recorded no function of spined, so the file is unchanged")
    output = ROOT / "Cluster/compilers/hot-functions.txt"
    output.write_text("".join(f"{function}\n" for function in functions))
    print(f"{len(functions):,} functions: {output}")


if __name__ == "__main__":
    main()
