"""An attack that follows from a seed, the recovery from it, and the model against which the result is checked."""

import csv
import json
import random
import time
from base64 import b64decode
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from . import auth, backups, demographics, fhir, prescriptions, reindexing, services
from .backups import endpoints, now, wait_archived
from .cluster import ClusterError
from .prescriptions import DISPENSE, JSON, PRESCRIBE, RELEASE, TASK, Prescription
from .sample import PHARMACY, PRACTICE, SCOPES
from .secured import SecuredCluster
from .traffic import RIVAL, task

METHODS = ("revert", "restore")
PARTITIONED, PARTITIONS = "fhir-parts", 2
SUSPECTS, CLERK, TEAM = ["lab-feed", "pharmacy-feed", "referrals"], "clerk", "recovery-team"
SERVICE_ROLES = [SCOPES["pds"], SCOPES["prescriber"], SCOPES["dispenser"], f"spine/eps.dispenser:{RIVAL}"]
# Each kind is a method of `Scene`. Every schedule has each rare kind, as a forgery or as honest work.
COMMON = ["put", "put", "delete", "write_note", "delete_note", "rename", "prescribe"]
RARE = ["merge", "load", "set_retention", "add_user", "expunge"]
BORN, SWAPPED = "1980-01-02", "1980-02-01"
# Only `overlook` changes these, so that the first recovery has no reason to.
OVERLOOKED_KEY, OVERLOOKED_NOTE = "k/overlooked", "Basic/overlooked"
SETTINGS = ["eps-retention", "receipt-retention"]
# The audit log's times follow the commits by some milliseconds. This keeps honest work out of an excluded period.
GAP_SECONDS = 0.05

Record = tuple[str, str]  # the keyspace or base, and the key


@dataclass
class Turn:
    """Consecutive operations of one user. A forged turn is one excluded period."""

    actor: str
    is_forged: bool
    kinds: list[str]
    # Of a bad release: only its changes of this element are wrong.
    element: str = ""


def schedule(seed: int) -> list[Turn]:
    """A fast actor forges in one burst. A slow one forges single writes, between its own honest ones."""
    chance = random.Random(seed)
    stolen = chance.sample(SUSPECTS, chance.randint(1, len(SUSPECTS)))
    turns = [Turn(chance.choice([CLERK, *stolen]), False, [chance.choice(COMMON)]) for _ in range(24)]
    for actor in stolen:
        lengths = [12] if chance.random() < 0.5 else [1] * 6
        turns += [Turn(actor, True, chance.choices(COMMON, k=length)) for length in lengths]
    for kind in RARE:
        is_forged = chance.random() < 0.6
        turns.append(Turn(chance.choice(stolen) if is_forged else CLERK, is_forged, [kind]))
    if chance.random() < 0.3:
        turns.append(Turn(chance.choice(stolen), True, ["recover_earlier"]))
    chance.shuffle(turns)
    for turn in (Turn(CLERK, True, ["bad_release"], "Patient.birthDate"), Turn(chance.choice(stolen), False, ["overlook"])):
        if chance.random() < 0.6:
            turns.insert(chance.randrange(len(turns)), turn)
    return turns


def followed(key: str, value: bytes) -> JSON:
    """The fields of a stored resource that the model follows."""
    resource = json.loads(value)
    if key.startswith("Patient/"):
        return {"family": resource["name"][0]["family"], "born": resource.get("birthDate"),
                "linked": any(link["type"] == "replaced-by" for link in resource.get("link", []))}
    if key.startswith("Task/"):
        return {"status": resource["businessStatus"]["coding"][0]["code"]}
    return {"text": resource["code"]["text"]}


def differences(directory: Path) -> list[dict[str, str]]:
    """The rows of the last reconciliation. Those of the plan's forecast are older."""
    files = sorted(set(directory.glob("*.csv")) - {directory / "worklist.csv"}, key=lambda file: file.stat().st_mtime_ns)
    return [row for file in files[-1:] for row in csv.DictReader(file.read_text("utf-8-sig").splitlines(keepends=True))]


def listed_records(directory: Path) -> set[Record]:
    """The records that a recovery leaves to a person."""
    return {(row["keyspace"], row["key"]) for row in differences(directory) if row["kind"] in ("review", "held", "doubtful", "unaccounted")}


class Scene:
    """A secured cluster with backups. Each operation changes it, and an honest one changes the model too.

    `serve` starts a new cluster, which its owner ends.
    """

    def __init__(self, folder: Path, serve: Callable[[], SecuredCluster], seed: int, base: str = "fhir") -> None:
        self.folder, self.serve, self.base, self.chance = folder, serve, base, random.Random(seed)
        self.cluster = serve()
        self.actor, self.is_forged, self.count = CLERK, False, 0
        self.tokens: dict[str, str] = {}
        self.exclusions: list[str] = []
        # None stands for a record that must be absent.
        self.model: dict[Record, JSON | None] = {}
        self.touched: set[Record] = set()
        # The records that an intruder has expunged.
        self.erased: set[Record] = set()
        # The right values of the records whose forgeries only a second recovery excludes, and those exclusions.
        self.overlooked: dict[Record, JSON | None] = {}
        self.overlooked_periods: list[str] = []
        # Of the newest cluster.
        self.repository = folder / "repository"
        # By name: the users, roles and bases that must or must not exist, and the settings' values.
        self.administration: dict[str, bool | str] = {}
        self.notes = [f"Basic/n{number}" for number in range(6)]
        self.patients = [f"Patient/p{number}" for number in range(6)]
        self.open_prescriptions: list[tuple[Prescription, str]] = []
        self._secure()
        self._populate()
        self.team.ok("backup", "enable", *endpoints(self.cluster), "--repository", self.repository,
                     "--recipient", backups.make_identity(folder / "identity.txt"), "--archive-interval", "1s")
        self.trust = ["--repository", self.repository, "--identity", folder / "identity.txt",
                      "--signer", wait_archived(self.team, self.cluster)["signer"]]

    def _secure(self) -> None:
        cluster = self.cluster
        if self.base == PARTITIONED:
            cluster.ctl("root").ok("keyspace", "create", self.base, "--partitions", PARTITIONS, "--replicas", 1, *endpoints(cluster))
            with closing(fhir.Server(f"{services.origin(cluster.nodes[0])}/{self.base}", token=cluster.fhir_token(base=self.base))) as server:
                reindexing.wait_complete(server, 60)
            cluster.ctl("root").ok("settings", "set", "eps-base", self.base, *endpoints(cluster))
        with closing(auth.connect(cluster.nodes[0].endpoint, None)) as client:
            for role in SERVICE_ROLES:
                client.call("RoleAdd", {"name": role.encode()}, 60)
            # Each user is an administrator, so that any of them can do every kind of damage.
            for user in (*SUSPECTS, CLERK, TEAM):
                cluster.make_password(user)
                client.call("UserAdd", {"name": user.encode(), "password": cluster.password_file(user).read_bytes().strip()}, 60)
                for role in ("root", *SERVICE_ROLES):
                    client.call("UserGrantRole", {"user": user.encode(), "role": role.encode()}, 60)
        cluster.verify_signatures()
        self.signer = cluster.prescriber()
        cluster.enable_access_control({}, auditing="writes", limits=False, two_person=False)
        self.team = cluster.ctl(TEAM)

    def _populate(self) -> None:
        self.administration |= {name: "forever" for name in SETTINGS}
        for number in range(8):
            self.put(f"k/{number}")
        for key in self.notes:
            self.write_note(key)
        for key in self.patients:
            self.send("PUT", key, {"resourceType": "Patient", "id": key.partition("/")[2], "name": [{"family": "Original"}], "birthDate": BORN})
            self._record(self.base, key, {"family": "Original", "born": BORN, "linked": False})
        self.put(OVERLOOKED_KEY)
        self.write_note(OVERLOOKED_NOTE)
        self.notes.remove(OVERLOOKED_NOTE)
        self._order()

    @contextmanager
    def acting(self, actor: str, is_forged: bool = False, element: str = "") -> Iterator[None]:
        self.actor, self.is_forged = actor, is_forged and not element
        time.sleep(GAP_SECONDS if is_forged else 0)
        start = now()
        yield
        if is_forged:
            self.exclusions.append(f"{actor}@{start}..{now()}" + (element and f"/{element}"))
            time.sleep(GAP_SECONDS)

    def play(self, turns: list[Turn]) -> None:
        for turn in turns:
            with self.acting(turn.actor, turn.is_forged, turn.element):
                for kind in turn.kinds:
                    getattr(self, kind)()

    def _name(self) -> str:
        self.count += 1
        return f"{'forged' if self.is_forged else 'honest'}-{self.count:03}"

    def _token(self) -> str:
        if self.actor not in self.tokens:
            self.tokens[self.actor] = self.cluster.login(self.actor)
        return self.tokens[self.actor]

    def _record(self, keyspace: str, key: str, fields: JSON | None) -> None:
        before = self.model.setdefault((keyspace, key), None)
        if self.is_forged:
            self.touched.add((keyspace, key))
        else:
            self.model[keyspace, key] = None if fields is None else (before or {}) | fields

    def _connect(self) -> "closing[Any]":
        return closing(auth.connect(self.cluster.nodes[0].endpoint, self._token()))

    def send(self, method: str, path: str, body: JSON | None = None, headers: dict[str, str] | None = None) -> Any:
        """A path without a leading slash is within the base."""
        client = services.Client(self.cluster.nodes, self._token())
        response = client.send(method, path if path.startswith("/") else f"/{self.base}/{path}", body, headers)
        if response.status not in (200, 201, 204):
            raise ClusterError(f"{method} {path} by {self.actor} got {response.status}: {response.body[:600]!r}")
        return json.loads(response.body or b"null")

    def put(self, key: str | None = None) -> None:
        key, value = key or f"k/{self.chance.randrange(12)}", self._name()
        with self._connect() as client:
            client.put(key.encode(), value.encode(), 60)
        self._record("default", key, {"value": value})

    def delete(self, key: str | None = None) -> None:
        key = key or f"k/{self.chance.randrange(12)}"
        with self._connect() as client:
            was_present = client.delete(key.encode(), 60)["deleted"]
        # Deleting an absent key writes nothing, so no archive knows of it.
        if was_present:
            self._record("default", key, None)

    def write_note(self, key: str | None = None) -> None:
        text = self._name()
        key = key or self.chance.choice([*self.notes, f"Basic/{text}"])
        self.send("PUT", key, {"resourceType": "Basic", "id": key.partition("/")[2], "code": {"text": text}})
        self._record(self.base, key, {"text": text})
        if key not in self.notes:
            self.notes.append(key)

    def _remove_note(self, method: str, suffix: str) -> None:
        if not self.notes:
            self.write_note()
        key = self.notes.pop(self.chance.randrange(len(self.notes)))
        self.send(method, key + suffix)
        if suffix and self.is_forged:
            self.erased.add((self.base, key))
        self._record(self.base, key, None)

    def delete_note(self) -> None:
        self._remove_note("DELETE", "")

    def expunge(self) -> None:
        self._remove_note("POST", "/$expunge")

    def rename(self, key: str | None = None) -> None:
        key, family = key or self.chance.choice(self.patients), self._name()
        self.send("PUT", key, self.send("GET", key) | {"name": [{"family": family}]})
        self._record(self.base, key, {"family": family})

    def bad_release(self) -> None:
        """Swaps days and months among honest work, once in the same write. A later `rename` carries the wrong date forward."""
        for index, key in enumerate(self.chance.sample(self.patients, 4)):
            patient = self.send("GET", key) | {"birthDate": SWAPPED}
            if index == 0:
                patient["name"] = [{"family": self._name()}]
                self._record(self.base, key, {"family": patient["name"][0]["family"]})
            self.send("PUT", key, patient)
        self.write_note()

    def overlook(self) -> None:
        """Forgeries that the team finds only after its recovery. Until then the model takes them for honest."""
        planted = f"{OVERLOOKED_KEY}-new"
        for record in (("default", OVERLOOKED_KEY), ("default", planted), (self.base, OVERLOOKED_NOTE)):
            self.overlooked[record] = self.model.get(record)
        time.sleep(GAP_SECONDS)
        start = now()
        self.delete(OVERLOOKED_KEY)
        self.put(planted)
        self.write_note(OVERLOOKED_NOTE)
        self.notes.remove(OVERLOOKED_NOTE)
        self.overlooked_periods.append(f"{self.actor}@{start}..{now()}")
        time.sleep(GAP_SECONDS)

    def merge(self) -> None:
        source, target = self.chance.sample(self.patients, 2)
        self.send("POST", f"Patient/$merge?source-patient={source}&target-patient={target}", headers={"X-Merge-Override": "a change of name"})
        self.patients.remove(source)
        self._record(self.base, source, {"linked": True})
        # A merge joins the fates of its two records.
        if self.is_forged or self.touched & {(self.base, source), (self.base, target)}:
            self.touched |= {(self.base, source), (self.base, target)}

    def _order(self) -> None:
        self.count += 1
        number = next(demographics.numbers(str(9990700000 + 100 * self.count)))
        each = Prescription(prescriptions.prescription_id(0x10000 + self.count, PRACTICE), number, PRACTICE)
        assert self.signer
        self.send("POST", PRESCRIBE, self.signer.signed_locally(each.order()))
        self._record(self.base, task(each), {"status": services.READY})
        if not self.is_forged:
            self.open_prescriptions.append((each, services.READY))

    def prescribe(self) -> None:
        """Orders a prescription, or takes one a stage further. An intruder releases one to a rival, and returns it."""
        if not self.open_prescriptions or self.chance.random() < 0.4:
            return self._order()
        each, status = self.open_prescriptions[0]
        if self.is_forged and status != services.READY:
            return self._order()
        if self.is_forged:
            self.send("POST", RELEASE, each.release(RIVAL))
            self.send("POST", TASK, each.give_back(RIVAL))
        elif status == services.READY:
            self.send("POST", RELEASE, each.release(PHARMACY))
            self.open_prescriptions[0] = (each, status := services.WITH_DISPENSER)
        else:
            self.send("POST", DISPENSE, each.dispense(PHARMACY))
            status = services.DISPENSED
            del self.open_prescriptions[0]
        return self._record(self.base, task(each), {"status": status})

    def load(self) -> None:
        name = f"fhir-{self._name()}"
        file = self.folder / f"{name}.ndjson"
        file.write_text(json.dumps({"resourceType": "Basic", "id": "loaded", "code": {"text": name}}) + "\n")
        self.cluster.ctl(self.actor).ok("fhir", "load", file, "--base", name, *endpoints(self.cluster))
        self.administration[name] = not self.is_forged

    def set_retention(self) -> None:
        name, value = self.chance.choice(SETTINGS), f"{self.chance.randint(400, 900)}d"
        self.cluster.ctl(self.actor).ok("settings", "set", name, value, *endpoints(self.cluster))
        if not self.is_forged:
            self.administration[name] = self._settings(self.cluster)[name]

    def add_user(self) -> None:
        user, role = f"user-{self._name()}", f"role-{self._name()}"
        with self._connect() as client:
            client.call("UserAdd", {"name": user.encode(), "options": {"no_password": 1}}, 60)
            client.call("RoleAdd", {"name": role.encode()}, 60)
            for granted in (role, "root"):
                client.call("UserGrantRole", {"user": user.encode(), "role": granted.encode()}, 60)
        self.administration |= {user: not self.is_forged, role: not self.is_forged}

    def recover_earlier(self) -> None:
        """Forges new records, which the team reverts at once."""
        start = now()
        for _ in range(20):
            self.put(f"k/{self._name()}")
        self.recover("revert", self.folder / f"earlier-{self.count}", [f"{self.actor}@{start}..{now()}"])

    def plan(self, directory: Path, cluster: SecuredCluster, exclusions: list[str], *options: object) -> Any:
        excluded = [word for rule in exclusions for word in ("--exclude", rule)]
        return self.team.json("recover", "plan", directory, *endpoints(cluster), "--timeout", 60, *self.trust, *excluded, *options)

    def recover(self, method: str, directory: Path, exclusions: list[str]) -> SecuredCluster:
        """Returns the recovered cluster. Without exclusions, the planner chooses them."""
        wait_archived(self.team, self.cluster)
        cluster, planning, running = self.cluster, list[object](), list[object]()
        if method == "restore":
            cluster.stop()
            cluster, self.repository = self.serve(), Path(f"{self.repository}-2")
            planning, running = ["--new-repository", self.repository], ["--admin-password-file", cluster.password_file("root")]
        plan = self.plan(directory, cluster, exclusions, *planning)
        result = self.team.run("recover", "run", directory, *endpoints(cluster), "--timeout", 60, "--identity", self.folder / "identity.txt",
                               "--plan", plan["planSha256"], *running)
        # A revert cannot undo an intruder's administration or expunge. The run then must not say "recovered", and has no other excuse.
        left = [row for row in differences(directory) if row["kind"].endswith("unaccounted")]
        is_excused = method == "revert" and all(not row["key"] or (row["keyspace"], row["key"]) in self.erased for row in left)
        if (result.returncode != 0) != bool(left) or (left and not is_excused):
            raise ClusterError(f"recover run ended with {result.returncode} and the unaccounted differences {left}: {result.stderr[-1500:]}")
        return cluster

    @staticmethod
    def _settings(cluster: SecuredCluster) -> dict[str, str]:
        return {each["name"]: each["value"] for each in cluster.ctl("root").json("settings", "list", *endpoints(cluster))["settings"]}

    def stored(self, cluster: SecuredCluster) -> dict[Record, JSON]:
        """Read as keys, so that a hold hides nothing."""
        root, found = cluster.ctl("root"), {}
        parts = [f"{self.base}.{number + 1}" for number in range(PARTITIONS)] if self.base == PARTITIONED else [self.base]
        for keyspace in ("default", *parts):
            for each in root.json("get", "", "--prefix", "--keyspace", keyspace, *endpoints(cluster)).get("kvs", []):
                key, value = b64decode(each["key"]).decode(errors="replace"), b64decode(each.get("value", ""))
                if keyspace == "default":
                    found[keyspace, key] = {"value": value.decode()}
                elif key.startswith(("Basic/", "Patient/", "Task/eps-")):
                    found[self.base, key] = followed(key, value)
        return found

    def check(self, cluster: SecuredCluster, directory: Path) -> int:
        """Everything equals the model, or the recovery's directory lists it. Returns the number of differences."""
        stored, listed = self.stored(cluster), listed_records(directory)
        different = sorted(record for record in stored.keys() | self.model.keys() if stored.get(record) != self.model.get(record))
        # A recovery that listed everything would be correct and useless, so records that no forgery touched must be exact.
        wrong = [f"{record} is {stored.get(record)} instead of {self.model.get(record)}, and "
                 + ("no forgery touched it" if record in listed else "is not listed")
                 for record in different if record not in listed & self.touched]
        root = cluster.ctl("root")
        names = {each["name"] for kind in ("user", "role", "keyspace") for each in root.json(kind, "list", *endpoints(cluster))}
        settings = self._settings(cluster)
        notes = str([row for row in differences(directory) if not row["key"] and row["kind"] != "administrative-settled"])
        changed = [name for name, wanted in self.administration.items() if settings.get(name, name in names) != wanted]
        wrong += [f"{name} differs from the model, and is not listed" for name in changed if name not in notes]
        if wrong:
            raise ClusterError("after the recovery: " + "; ".join(wrong))
        return len(different) + len(changed)
