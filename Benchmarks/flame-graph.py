"""`Cluster/run flame-graph`: where a running node spends its processor time, drawn (docs/operations/profiling.md)."""

import argparse
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "Cluster"))
from lib import flames, processes  # noqa: E402

BUILD = Path(__file__).resolve().parent.parent / ".build"


def main():
    parser = argparse.ArgumentParser(
        prog="Cluster/run flame-graph",
        description="Records where a running node spends its processor time, and draws it as an SVG file "
                    "for a browser.")
    of = parser.add_mutually_exclusive_group()
    of.add_argument("--node", default="n1", help="profile this node of the cluster that Cluster/run up has started (n1)")
    of.add_argument("--pid", type=int, help="profile this process")
    of.add_argument("--stacks", type=Path, help="draw this saved output of `perf script` instead of recording")
    parser.add_argument("--dir", type=Path, default=BUILD / "cluster",
                        help="the cluster's directory (.build/cluster)")
    parser.add_argument("--seconds", type=float, default=10, help="how long to record (10)")
    parser.add_argument("--copy-stacks", action="store_true",
                        help="copy stacks and follow them afterwards, also through libraries without frame "
                             "pointers such as Debian's RocksDB; costs the node more, and minutes to draw")
    parser.add_argument("--output", type=Path, default=BUILD / "flame-graph.svg",
                        help="the SVG file to write (.build/flame-graph.svg)")
    options = parser.parse_args()
    processes.exit_on_signals()
    try:
        draw(options)
    except (OSError, ValueError) as error:
        sys.exit(f"Cluster/run flame-graph: {error}")


def draw(options):
    if options.stacks:
        title, text = options.stacks.name, options.stacks.read_text(errors="replace")
    else:
        pid = options.pid or pid_of(options.dir / options.node)
        program = Path(next(iter(processes.command_line(pid)), "")).name
        if not program:
            raise ValueError(f"there is no process {pid}")
        print(f"Recording {program}, process {pid}, for {options.seconds:g} s", flush=True)
        title, text = f"{program}, {options.seconds:g} s", flames.record([pid], options.seconds, options.copy_stacks)
    found = flames.stacks(text)
    if not found:
        raise ValueError("no samples: it has used no processor time, or these are not stacks of `perf script "
                         f"-F {flames.FIELDS}`")
    options.output.parent.mkdir(parents=True, exist_ok=True)
    options.output.write_text(flames.svg(flames.demangled(found), title))
    print(f"{len(found):,} samples: {options.output}")


def pid_of(folder):
    try:
        pid = int((folder / "pid").read_text())
    except FileNotFoundError:
        pid = None
    if pid is None or not processes.is_running(pid, folder.resolve() / "data"):
        raise ValueError(f"no node runs in {folder}: start one with Cluster/run up, or say its --pid")
    return pid


if __name__ == "__main__":
    main()
