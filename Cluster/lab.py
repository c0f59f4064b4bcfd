"""Three zones in network namespaces, under load and faults, beside etcd (docs/internals/lab.md)."""

import argparse
import json
import os
import secrets
import shutil
import sys
import time
from dataclasses import asdict
from pathlib import Path

try:
    from netlab import commands, network, report, sandbox
    from netlab.commands import LabError
    from netlab.faults import FAULTS
    from netlab.readiness import SETTLING_SECONDS
    from netlab.stores import INITIAL_CLUSTER
    from netlab.trial import TRIAL_SECONDS_MAX, Fault, Settings, run_trial
except ModuleNotFoundError as missing:
    sys.exit(f"lab: {missing}. Run: apt-get install --no-install-recommends python3-grpcio")

ROOT = Path(__file__).resolve().parent.parent
OPTION_MAXIMA = {"seconds": 120, "window": 60, "rate": 200, "timeout": 10}


def fault_list(text: str) -> list[Fault]:
    known = {fault.name: fault for fault in FAULTS}
    names = dict.fromkeys(name.strip() for name in text.split(","))
    for name in names:
        if name not in known:
            raise argparse.ArgumentTypeError(f"unknown fault '{name}'; choose from {', '.join(known)}")
    return [known[name] for name in names]


def absolute(text: str) -> Path:
    if not text:
        raise argparse.ArgumentTypeError("the path is empty")
    return Path(text).resolve()


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="Cluster/run lab", description=__doc__, allow_abbrev=False)
    parser.add_argument("--list", action="store_true", help="list the faults and exit")
    parser.add_argument("--only", type=fault_list, default=FAULTS, metavar="FAULT,...", help="run only these faults")
    parser.add_argument("--no-etcd", action="store_true", help="skip the comparison with etcd")
    parser.add_argument("--seed", type=int, default=secrets.randbelow(1 << 31),
                        help="chooses the victims and the requests (default: random)")
    parser.add_argument("--seconds", type=float, default=8, help="how long a brief fault lasts (default: 8)")
    parser.add_argument("--window", type=float, default=20,
                        help=f"seconds for which latency is measured before a lasting fault, and again from {SETTLING_SECONDS} s "
                             "into it (default: 20)")
    parser.add_argument("--rate", type=int, default=20,
                        help="requests a second for each zone and built-in keyspace; the others get half (default: 20)")
    parser.add_argument("--timeout", type=int, default=1, help="seconds for a request (default: 1)")
    parser.add_argument("--dir", type=absolute, default=ROOT / ".build/lab",
                        help="for results, logs and histories; replaces an earlier run's (default: .build/lab)")
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--package", type=absolute, metavar="FILE", help="a Debian package (default: build one)")
    source.add_argument("--bin", type=absolute, metavar="DIR", help="spined and spinectl, instead of a package")
    parser.add_argument("--released", type=absolute, metavar="DIR",
                        help="the last release's spined, for the upgrade (default: $SPINE_RELEASED_BIN, or build it)")
    parser.add_argument("--serializable-reads", action="store_true",
                        help="allow stale key-value reads, to see the check fail")
    # For Cluster/run: validates the options before any build, and prints what must be built or installed.
    parser.add_argument("--needs", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--confined", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    for name, maximum in OPTION_MAXIMA.items():
        if not 1 <= getattr(options, name) <= maximum:
            parser.error(f"--{name} must be from 1 to {maximum}")
    if options.package and not options.package.is_file():
        parser.error(f"--package: {options.package} is not a file")
    for flag, folder, program in (("--bin", options.bin, "spined"), ("--bin", options.bin, "spinectl"),
                                  ("--released", options.released, "spined")):
        if folder and not os.access(folder / program, os.X_OK):
            parser.error(f"{flag}: {folder} has no executable {program}")
    return options


def trials(options: argparse.Namespace) -> list[tuple[Fault, str]]:
    return [(fault, store) for fault in options.only for store in ("spine", "etcd")
            if store == "spine" or (fault.applies_to_etcd and not options.no_etcd)]


def needs(options: argparse.Namespace) -> list[str]:
    wanted = {"package": not options.package and not options.bin,
              "released": not options.released and any(fault.name == "upgrade" for fault in options.only),
              "etcd": any(store == "etcd" for _, store in trials(options))}
    return [name for name, is_wanted in wanted.items() if is_wanted]


def run_trials(options: argparse.Namespace) -> int:
    sandbox.enter()
    network.prepare_router()
    binaries = options.bin or options.dir / "package/usr/bin"
    settings = Settings(options.dir, binaries, options.released, options.seed, options.seconds,
                        options.rate, options.timeout, options.serializable_reads, options.window)
    commands.run([binaries / "spinectl", "cert", "create", "--dir", settings.certificates, "--client", "client",
                  "--member", INITIAL_CLUSTER])
    versions = {"spine": commands.run([binaries / "spined", "--version"]).strip()}
    if "etcd" in needs(options):
        versions["etcd"] = commands.run(["etcd", "--version"]).splitlines()[0].split()[-1]
    print(f"Seed {options.seed}; {', '.join(map(' '.join, versions.items()))}; files in {options.dir}")
    results = []
    for fault, store in trials(options):
        began = time.monotonic()
        result = run_trial(fault, store, settings)
        results.append(result)
        count = sum(sum(figures.outcomes.values()) for figures in result.apis.values())
        print(f"{'FAILED' if result.problems else 'ok':8}{fault.name} ({store}), {time.monotonic() - began:.0f} s, "
              f"{count:,} operations checked: {result.evidence}")
        for line in result.problems[:5] + result.refusals:
            print("        " + line.replace("\n", "\n        "))
        summary = {"seed": options.seed, "fault_seconds": options.seconds, "rate": options.rate,
                   "window_seconds": options.window, "timeout_seconds": options.timeout, "versions": versions,
                   "trials": [asdict(result) for result in results]}
        (options.dir / "results.new").write_text(json.dumps(summary, indent=2) + "\n")
        (options.dir / "results.new").replace(options.dir / "results.json")
    failed = sum(bool(result.problems) for result in results)
    print(f"\n{report.tables(results)}\n\nAll figures: {options.dir / 'results.json'}")
    print(f"lab: {len(results) - failed} passed, {failed} failed")
    return 1 if failed else 0


def supervise(options: argparse.Namespace) -> int:
    wanted = needs(options)
    if "package" in wanted or "released" in wanted:
        raise LabError("give --package or --bin, and --released for the upgrade; `Cluster/run lab` builds them")
    sandbox.require_tools([*(tool for fault in options.only for tool in fault.tools),
                           *(["etcd", "etcdctl"] if "etcd" in wanted else []),
                           *(["dpkg-deb"] if options.package else [])])
    with sandbox.claimed(options.dir):
        try:
            if options.package:
                commands.run(["dpkg-deb", "--extract", options.package, options.dir / "package"])
                if not (options.dir / "package/usr/bin/spined").exists():
                    raise LabError(f"--package: {options.package} does not contain /usr/bin/spined")
            code = sandbox.run_confined([__file__, *sys.argv[1:], f"--seed={options.seed}", "--confined"],
                                        seconds=(len(trials(options)) + 1) * TRIAL_SECONDS_MAX)
        finally:
            shutil.rmtree(options.dir / "package", ignore_errors=True)
        if code > 128:
            for data in options.dir.glob("*/data"):
                shutil.rmtree(data)
            print("lab: interrupted", file=sys.stderr)
        return code


def main() -> int:
    options = parse_options()
    if options.list:
        print("\n".join(f"{fault.name:17}{fault.description}" for fault in FAULTS))
        return 0
    try:
        sandbox.require_root()
        if options.confined:
            return run_trials(options)
        for given in (options.package, options.bin, options.released):
            if given and given.is_relative_to(options.dir):
                raise LabError(f"{given} is inside --dir, which the lab empties")
        if options.needs:
            sandbox.check_directory(options.dir)
            print(*needs(options))
            return 0
        return supervise(options)
    except (LabError, OSError) as error:
        print(f"lab: {error}", file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main())
