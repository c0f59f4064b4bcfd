"""Runs every feature at once on real processes, and checks the result against a model (docs/internals/soak.md)."""

import argparse
import os
import secrets
import shutil
import subprocess
import sys
import tempfile
import traceback
from pathlib import Path

sys.path[:1] = [str(Path(__file__).resolve().parents[3] / folder) for folder in ("Tests/Process", "Cluster")]
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
from lib import processes
from lib.cluster import ClusterError

from Soak import timing
from Soak.administration import ADMINISTRATION
from Soak.connections import Unexpected
from Soak.faults import FAULTS
from Soak.scenario import Limits, Scenario
from Soak.waiting import Failure
from Soak.world import World

PROBLEMS_SHOWN = 10


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="Cluster/run soak", description=__doc__)
    parser.add_argument("--bin", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--seed", type=int, help="the first seed (default: a random one)")
    parser.add_argument("--seeds", type=positive, default=1, help="how many consecutive seeds to run (default: 1)")
    length = parser.add_mutually_exclusive_group()
    length.add_argument("--seconds", type=positive, default=60, help="begin no step after this time (default: 60)")
    length.add_argument("--steps", type=positive, help="take exactly this many steps, each an administrative action with a fault")
    parser.add_argument("--megabytes", type=positive, default=0,
                        help="a long run: keep overwriting this much data, and check that memory, descriptors and disk level off")
    parser.add_argument("--restores", type=positive, help="restores to random times, besides --latest (default: 3, and none in a long run)")
    parser.add_argument("--only", action="append", default=[], choices=[action.__name__ for action in (*ADMINISTRATION, *FAULTS)],
                        help="use only this administrative action, or this fault; repeatable")
    parser.add_argument("--s3", action="store_true", help="keep the backups in MinIO instead of a directory")
    parser.add_argument("--dir", type=Path, help="where each seed gets a directory, which stays if it fails (default: $TMPDIR)")
    arguments = parser.parse_args()
    if arguments.megabytes and arguments.steps:
        parser.error("--megabytes takes --seconds, not --steps")
    arguments.restores = arguments.restores or (0 if arguments.megabytes else 3)
    return arguments


def commit() -> str:
    result = subprocess.run(["git", "-C", sys.path[0], "describe", "--always", "--dirty"], capture_output=True, text=True, check=False)
    return result.stdout.strip() or "unknown"


def keep_histories(world: World) -> None:
    with open(world.folder / "histories.txt", "w") as file:
        for history in world.histories:
            file.write(f"keyspace {history.name}, created {history.created}, deleted {history.deleted}, "
                       f"complete through {history.complete_through}\n")
            file.writelines(f"  {item}\n" for item in (*history.writes, *history.reads, *history.wide_reads, *history.reverts, *history.changes,
                                                     *history.account_changes))


def run_seed(arguments: argparse.Namespace, seed: int) -> bool:
    folder = Path(tempfile.mkdtemp(prefix=f"soak-{seed}-", dir=arguments.dir)).resolve()
    print(f"seed {seed}, commit {commit()}, in {folder}", flush=True)
    world = World(folder, arguments.bin.resolve(), seed, arguments.s3, arguments.megabytes)
    if reason := world.deployment.no_power_loss:
        print(f"skipped power loss, for which kill -9 stands in: {reason}", flush=True)
    scenario = Scenario(world, seed, Limits(arguments.seconds, arguments.steps, arguments.restores, arguments.only))
    try:
        scenario.run()
    except (Failure, Unexpected, ClusterError) as error:
        world.problems += [*world.deployment.crashes(), str(error)]
    except Exception:  # noqa: BLE001 (the next seeds still run)
        world.problems.append(traceback.format_exc())
    finally:
        world.shut_down()
    if not world.problems:
        print(f"ok      seed {seed}: {scenario.steps} steps", flush=True)
        shutil.rmtree(folder)
        return True
    keep_histories(world)
    (folder / "problems.txt").write_text("".join(f"{problem}\n" for problem in world.problems))
    length = f"--seconds {arguments.seconds} --megabytes {arguments.megabytes}" if arguments.megabytes else f"--steps {max(1, scenario.steps)}"
    print("\n        ".join([
        f"FAILED  seed {seed}", *list(dict.fromkeys(world.problems))[:PROBLEMS_SHOWN], f"logs and data: {folder}",
        f"repeat with: Cluster/run soak --seed {seed} {length}" + f" --restores {arguments.restores}" * bool(arguments.restores)
        + "".join(f" --only {name}" for name in arguments.only) + " --s3" * arguments.s3]), flush=True)
    return False


def main() -> None:
    arguments = parse_arguments()
    processes.exit_on_signals()
    timing.PATIENCE_SECONDS += arguments.megabytes // 2
    if arguments.dir:
        arguments.dir.mkdir(parents=True, exist_ok=True)
    first = secrets.randbelow(1 << 31) if arguments.seed is None else arguments.seed
    passed = sum(run_seed(arguments, seed) for seed in range(first, first + arguments.seeds))
    print(f"Soak test: {passed} passed, {arguments.seeds - passed} failed")
    sys.exit(passed < arguments.seeds)


if __name__ == "__main__":
    main()
