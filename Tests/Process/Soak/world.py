"""The cluster under test with its workloads, backups and model. Actions work on this."""

import json
import os
import re
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

from lib import s3
from lib.backups import make_identity
from lib.cluster import Node

from .apis import BASE_PARTITIONS, PARTITIONED, is_partitioned
from .ballast import BALLAST, Ballast
from .connections import Connections, Unavailable
from .deployment import NHS_BASES, Deployment
from .documents import Documents
from .exceptions import Exceptions
from .housekeeping import Housekeeping
from .lives import Lives
from .model import History, format_time, now, parse_time
from .nhs_bases import BaseHistory
from .pds_events import PDSEvents
from .prescriptions import Prescriptions
from .rest import REST
from .standby import Standby
from .subscription_quota import SubscriptionQuota
from .summary_records import SummaryRecords
from .timing import ARCHIVE_SECONDS, COMMAND_SECONDS, POLL_SECONDS
from .waiting import Failure, concurrently, eventually, in_background, require
from .workload import BOUNDARY, Workload

SHARDED, PLAIN, BASE = "people", "scripts", "fhir-eps"
CREATED = (SHARDED, PLAIN, BASE, PARTITIONED)
USER, ROLE = "service", "records"
# It may only read the NHS's bases, and may override an opt-out but not a restriction.
REVIEWER, OVERRIDE = "reviewer", "spine/override"
BUCKET = "backups"


class World:
    def __init__(self, folder: Path, binaries: Path, seed: int, uses_s3: bool = False, megabytes: int = 0) -> None:
        self.megabytes = megabytes
        self.ballast: Ballast | None = None
        self.folder, self.binaries, self.seed = folder, binaries, seed
        self.prescriptions: Prescriptions | None = None
        self.s3 = s3.Server(folder / "s3") if uses_s3 else None
        self.document_server = self.s3 or (s3.Server(folder / "s3") if s3.program() else None)
        self.documents: Documents | None = None
        self.chance = Random(f"{seed} world")
        self.deployment = Deployment(folder, binaries, Random(f"{seed} deployment"), megabytes)
        self.repository = folder / "volume" / "repository"
        self.identity = folder / "identity.txt"
        self.auditing = self.chance.choice(("writes", "all"))
        # A generator of its own, so that the seed's other choices stay as they are.
        audit = Random(f"{seed} audit")
        self.audit_groups, self.is_audit_durable = audit.choice((0, 1, 2)), audit.random() < 0.5
        self.histories: list[History] = []
        # All histories share this list.
        self.skews: list[tuple[int, int]] = []
        # Read once the clients have stopped.
        self.nhs_histories: dict[str, BaseHistory] = {}
        # Of the keyspaces that exist and are not being deleted.
        self.workloads: dict[str, Workload] = {}
        # The contents of the keyspaces that were restored into the running cluster. Nothing writes to them.
        self.copies: dict[str, Any] = {}
        self.recoveries = 0
        self.problems: list[str] = []
        # Set while no fault is in progress or about to begin.
        self.is_calm = threading.Event()
        self.began = time.monotonic()

    def log(self, text: str, is_detail: bool = False) -> None:
        with open(self.folder / "soak.log", "a") as file:
            file.write(f"{format_time(now())} {text}\n")
        if not is_detail:
            print(f"{time.monotonic() - self.began:6.1f}  {text}", flush=True)

    def report(self, problem: str) -> None:
        self.log(f"problem: {problem}", is_detail=True)
        self.problems.append(problem)

    def ctl(self, *words: object) -> Any:
        """Runs `spinectl` as root and returns its JSON output. Raises `Unavailable` if the command fails."""
        command = " ".join(map(str, words))
        result = self.deployment.ctl("root").run(*words, *self.deployment.connection, "--output", "json", "--timeout", COMMAND_SECONDS)
        self.log(f"spinectl {command}: {result.returncode} {result.stderr.strip()}", is_detail=True)
        if result.returncode not in (0, 1, 2, 3):  # 2: `doctor` could not check; 3: the outcome is unknown
            raise Failure(f"spinectl {command} exited with {result.returncode}: {result.stderr[-2000:]}")
        require(result.returncode == 0, result.stderr.strip() or result.stdout)
        return json.loads(result.stdout or "null")

    def insist(self, *words: object) -> Any:
        """Repeats an idempotent command until it succeeds."""
        return eventually(f"spinectl {' '.join(map(str, words))}", lambda: self.ctl(*words), pause=POLL_SECONDS)

    def set_up(self) -> None:
        deployment = self.deployment
        self.repository.parent.mkdir()
        location: Path | str = self.repository
        if self.document_server:
            os.environ.update(self.document_server.administrator)
        else:
            self.log("skipped documents, because minio is not installed")
        if self.s3:
            self.s3.create_bucket(BUCKET)
            location = self.s3.url(BUCKET, "soak")
        deployment.boot(deployment.voters)
        deployment.await_serving(deployment.nodes)
        first = self.insist("upgrade", "status")
        if first["level"] != max(member.get("supportedLevel", 0) for member in first["members"]):
            self.problems.append(f"the new cluster serves below the level that its founders support: {first}")
        deployment.add_storage_member()
        deployment.verify_signatures()
        deployment.enable_access_control({USER: [ROLE], REVIEWER: []}, self.auditing, two_person=False)
        deployment.await_serving(deployment.nodes)
        self.insist("audit", "set", "--groups", self.audit_groups, "--durable" if self.is_audit_durable else "--no-durable")
        self.connections = Connections(deployment, USER)
        self.root_connections = Connections(deployment, "root")
        created = [in_background(partial(self._create, name, name in (SHARDED, PARTITIONED))) for name in CREATED]
        concurrently(*(partial(self._create, name, False) for name in NHS_BASES))
        self._add_reviewer()
        self.pds_events = PDSEvents(self, USER)
        self.summary_records = SummaryRecords(self, USER)
        self.prescriptions = Prescriptions(self, USER, self.seed)
        self.exceptions = Exceptions(self, USER)
        self.lives = Lives(self, USER)
        self.housekeeping = Housekeeping(self)
        self.documents = Documents(self, self.document_server) if self.document_server else None
        # The service's own quota must leave room for the Subscription of `Lives`.
        self.quota = SubscriptionQuota(REST(deployment, self.root_connections), REST(deployment, self.connections))
        histories = [History("default"), History("fhir"), *(future.result() for future in created)]
        status = self.insist("backup", "enable", "--repository", location, "--recipient", make_identity(self.identity),
                             "--archive-interval", f"{ARCHIVE_SECONDS}s", "--differential-every", f"{15 * ARCHIVE_SECONDS + self.megabytes}s")
        self.trust = ["--repository", location, "--signer", status["signer"]]
        self.standby = Standby(self)
        for history in histories:
            self._start_workload(history)
        self.heal()
        self.log(f"serving, with {deployment.storage.name} in {deployment.storage.zone} and auditing of {self.auditing} "
                 f"in {self.audit_groups} groups{', durably' if self.is_audit_durable else ''}")

    def load_ballast(self, seconds: float) -> None:
        self._create(BALLAST, False)
        self.ballast = Ballast(self.deployment, self.root_connections, self.megabytes, seconds)
        self.heal()
        self.log(f"loaded {self.megabytes} MiB")

    def _add_reviewer(self) -> None:
        self.insist("role", "add", OVERRIDE)
        for name in NHS_BASES:
            self.insist("role", "grant-permission", OVERRIDE, "read", "", "--prefix", "--keyspace", name)
        self.insist("user", "grant-role", REVIEWER, OVERRIDE)
        self.reviewer_connections = Connections(self.deployment, REVIEWER)

    def keyspaces(self) -> dict[str, Any]:
        return {row["name"]: row for row in self.ctl("keyspace", "list")}

    def create(self, name: str, is_sharded: bool) -> None:
        self._start_workload(self._create(name, is_sharded))

    def _create(self, name: str, is_sharded: bool) -> History:
        sharding = ["--sharded", "--partition-segments", 1, *(["--split-at", BOUNDARY] if name == SHARDED else [])]
        spread = ["--partitions", BASE_PARTITIONS] if is_partitioned(name) else sharding

        def attempt() -> None:
            try:
                self.ctl("keyspace", "create", name, *(spread if is_sharded else []))
            except Unavailable:
                # The failed command may have created it.
                if self.keyspaces().get(name, {}).get("status") in (None, "deleting"):
                    raise

        sent = now()
        eventually(f"the creation of {name}", attempt, pause=POLL_SECONDS)
        history = History(name, is_sharded, created=(sent, now()))
        # Both settings belong to the name, and outlive a deletion.
        if all(other.name != name for other in self.histories):
            self.insist("role", "grant-permission", ROLE, "readwrite", "", "--prefix", "--keyspace", name)
            self.insist("audit", "set", self.auditing, "--keyspace", name)
        return history

    def _start_workload(self, history: History) -> None:
        history.skews = self.skews
        self.histories.append(history)
        self.workloads[history.name] = Workload(self.deployment, self.connections, history, Random(self.chance.random()), self.report,
                                                has_money=history.name == SHARDED)

    def delete(self, name: str) -> None:
        """The keyspace's clients carry on until it is gone."""
        def attempt() -> None:
            try:
                self.ctl("keyspace", "delete", name, "--confirm", name)
            except Unavailable:
                if self.keyspaces().get(name, {}).get("status") not in (None, "deleting"):
                    raise

        workload = self.workloads.pop(name)
        workload.catch_up()
        history, sent = workload.history, now()
        history.deleted = (sent, history.deleted[1])
        eventually(f"the deletion of {name}", attempt, pause=POLL_SECONDS)
        history.deleted = (sent, now())
        workload.stop()

    def with_workload(self, name: str, work: Callable[[Workload], object]) -> None:
        """Does nothing if the keyspace is missing, and ignores errors if it is deleted meanwhile."""
        if workload := self.workloads.get(name):
            try:
                work(workload)
            except Exception:
                if self.workloads.get(name) is workload:
                    raise

    def await_writes(self) -> None:
        """Waits until every keyspace and shard has accepted a write."""
        concurrently(*(partial(self.with_workload, name, Workload.write_everywhere) for name in list(self.workloads)))

    def await_archive(self, moment: int) -> None:
        def attempt() -> None:
            status = self.ctl("backup", "status")
            require("alarm" not in status and "archived_through" in status and parse_time(status["archived_through"]) > moment, status)

        eventually(f"the archive through {format_time(moment)}", attempt, pause=POLL_SECONDS)

    def nonzero_metrics(self, node: Node, pattern: str) -> list[str]:
        try:
            metrics = self.deployment.get(f"{node.client}/metrics", COMMAND_SECONDS).decode()
        except OSError as error:
            raise Unavailable(str(error)) from None
        return re.findall(rf"^{pattern} [1-9].*", metrics, re.MULTILINE)

    def await_well(self) -> None:
        """Several faults in a row can look like a crash loop."""
        def is_well(node: Node) -> None:
            signs = self.nonzero_metrics(node, r"spine_(?:member_sick\S+|groups_paused)")
            require(not signs, signs)

        for node in self.deployment.nodes:
            eventually(f"the recovery of {node.name}", partial(is_well, node), pause=POLL_SECONDS)

    def heal(self) -> None:
        """Waits until every member serves, every keyspace accepts writes and the archive advances."""
        moment = now()
        self.deployment.await_serving(self.deployment.nodes)
        self.await_writes()
        self.await_archive(moment)

    def shut_down(self) -> None:
        if self.ballast:
            self.ballast.stops.set()
        if self.prescriptions:
            self.prescriptions.traffic.abandon()
        for workload in self.workloads.values():
            workload.stops_clients.set()
            workload.stops_streams.set()
        self.deployment.shut_down()
        if self.documents:
            self.documents.stops.set()
        if self.document_server:
            self.document_server.stop()
