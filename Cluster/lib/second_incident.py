"""After the recovery from a generated attack, the team closes its worklist, and recovers from more damage."""

import json
import shlex
from pathlib import Path
from typing import Any

from .attack import CLERK, COMMON, METHODS, SUSPECTS, TEAM, Scene, Turn
from .backups import endpoints, wait_archived
from .cluster import ClusterError
from .secured import SecuredCluster

# A restore changes the state of open prescriptions, which the model does not follow.
KINDS = [kind for kind in COMMON if kind != "prescribe"]
# Closing an item can open another: a base that is deleted is then a load that the cluster lacks.
ROUNDS_MAX = 3


def close_worklist(scene: Scene, cluster: SecuredCluster, directory: Path) -> None:
    """Runs the commands of the unaccounted differences, and accepts every other item as it is."""
    root, check = cluster.ctl("root"), ["recover", "check", directory, *endpoints(cluster), "--timeout", 60]

    def items() -> Any:
        return json.loads((directory / "worklist.json").read_text())["items"]

    for _ in range(ROUNDS_MAX):
        for item in items():
            if item["unaccounted"]:
                root.ok(*shlex.split(item["command"])[1:])
        if accepted := [word for item in items() if not item["unaccounted"] for word in ("--accept", item["id"])]:
            root.ok(*check, *accepted)
        root.ok(*check, "--identity", scene.folder / "identity.txt")
        if not items():
            return
    raise ClusterError(f"the worklist's commands leave {items()}")


def move_in(scene: Scene, cluster: SecuredCluster) -> None:
    """The recovered cluster's records become the model, apart from the damage that was overlooked."""
    if cluster is not scene.cluster:
        for user in (*SUSPECTS, CLERK, TEAM):
            cluster.make_password(user)
            cluster.ctl("root").ok("user", "passwd", user, "--password-file", cluster.password_file(user), *endpoints(cluster))
        scene.cluster, scene.team, scene.tokens = cluster, cluster.ctl(TEAM), {}
        status = wait_archived(scene.team, cluster)
        scene.trust = ["--repository", scene.repository, "--identity", scene.folder / "identity.txt", "--signer", status["signer"]]
    stored = scene.stored(cluster)
    scene.model = {**stored, **scene.overlooked}
    scene.notes = sorted(key for _, key in stored if key.startswith("Basic/") and (scene.base, key) not in scene.overlooked)
    scene.patients = sorted(key for (_, key), fields in stored.items() if key.startswith("Patient/") and not fields["linked"])
    scene.exclusions, scene.touched, scene.erased, scene.administration = list(scene.overlooked_periods), set(), set(), {}


def play(scene: Scene, cluster: SecuredCluster, directory: Path) -> str:
    """`cluster` was recovered with the plan in `directory`, and has been checked. Returns a sentence."""
    close_worklist(scene, cluster, directory)
    move_in(scene, cluster)
    chance = scene.chance
    turns = [Turn(CLERK, False, [chance.choice(KINDS)]) for _ in range(6)]
    turns += [Turn(chance.choice(SUSPECTS), True, ["put", *chance.choices(KINDS, k=3)]) for _ in range(2)]
    chance.shuffle(turns)
    scene.play(turns)
    # A restored cluster's backups cannot restore a moment before their own start.
    method = "revert" if scene.overlooked else chance.choice(METHODS)
    second = directory / "second-incident"
    listed = scene.check(scene.recover(method, second, scene.exclusions), second)
    found = ", and damage that the first recovery overlooked" if scene.overlooked else ""
    return f"The team closes the worklist. A {method} then undoes further forgeries{found}, and lists {listed} differences."
