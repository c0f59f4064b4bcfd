"""The cost of tokens, auditing and encryption at rest, beside an open cluster and etcd with authentication; and the
isolation of a tenant from another's overload."""

import argparse
import itertools
import json
import secrets
import shutil
import statistics
import uuid
from collections import defaultdict
from pathlib import Path
from typing import Any

import grpc
from lib import auth, demographics, fhir, processes
from lib.backups import endpoints
from lib.cluster import ClusterError
from lib.spinectl import Spinectl

from . import head_to_head, load, put_cycles, stores
from .fhir import h2load
from .head_to_head import add_keys_option, add_put_options, keys_of
from .histogram import Histogram
from .progress import say
from .results import Results, print_bars, ratio, table
from .spine_requests import PDS

SHARED = ("quick", "seconds", "rounds")
READ_CLIENTS = 16
# The ids of the Patients.
NUMBERS = list(itertools.islice(demographics.numbers("9990000000"), 200))
TOKEN_FLAGS = ["--auth-token-ttl", "43200"]
# The arguments of `audit set` for keyspace `fhir`.
AUDITING: dict[str, list[object]] = {
    "on": ["writes"], "reads audited": ["all", "--groups", 0, "--no-durable"],
    "reads audited durably": ["all", "--groups", 0, "--durable"]}
# Puts per second: the quiet tenant's rate, and the limit of the noisy one, which sends ten times as many.
TENANT_RATE = 200


class Cluster(stores.Store):
    """Three nodes of spined or etcd, with or without the protections. Of these, etcd has only authentication."""

    def __init__(self, folder: Path, server: Path, binaries: Path, is_secured: bool) -> None:
        self.binaries, self.is_secured = binaries, is_secured
        self.users: auth.Users | None = None
        self.token: str | None = None
        self.bearer: str | None = None
        flags: list[object] = [*TOKEN_FLAGS] if is_secured else []
        if is_secured and server.name == "spined":
            folder.mkdir(parents=True)
            (folder / "key").write_text(secrets.token_hex(32))
            ctl = Spinectl(binaries)
            ctl.ok("fhir", "keygen", folder / "fhir")
            self.bearer = ctl.ok("fhir", "token", "--signing-key", folder / "fhir" / "signing-key.pem",
                                 "--scope", "system/*.cruds spine/pds.worker").stdout.strip()
            flags += ["--encryption-key-file", folder / "key", "--fhir-jwks", folder / "fhir" / "jwks.json",
                      "--fhir-issuer", "urn:spine:local", "--fhir-audience", "urn:spine:fhir"]
        super().__init__(folder, server, flags=flags)

    def prepare(self, options: argparse.Namespace) -> None:
        is_encrypted = self.is_secured and not self.cluster.is_etcd
        if options.loaded and not is_encrypted and self.take(options.loaded):
            say(f"Starting the {self.name} that head-to-head has loaded")
            self.start()
            self.cpu_at_rest()
        else:
            head_to_head.prepare(options, self, keys_of(options), is_batched=True)
        if self.is_secured:
            self.users = auth.Users(self.cluster, self.binaries)
            self.users.add_role("all", auth.READWRITE, b"")
            for name in ("quiet", "noisy"):
                self.users.add(name, "all")
            self.token = self.users.token("quiet")
        if self.cluster.is_etcd:
            return
        for keyspace in ("default", "fhir"):
            self.audit(keyspace, "writes" if self.is_secured else "off")
        server = fhir.Server(self.nodes[0].fhir)
        for number in NUMBERS:
            patient = {"resourceType": "Patient", "id": number, "name": [{"family": f"Test{number}"}]}
            response = server.request("PUT", f"Patient/{number}", patient,
                                      {"Authorization": f"Bearer {self.bearer}"} if self.bearer else {})
            if response.status != 201:
                raise ClusterError(f"cannot create a Patient: {response.status}, {response.body[:300]!r}")
        server.close()

    def credentials(self) -> dict[str, str]:
        return {"token": self.token} if self.token else {}

    def audit(self, keyspace: str, *words: object) -> None:
        ctl = self.users.ctl("root") if self.users else Spinectl(self.binaries)
        ctl.ok("audit", "set", *endpoints(self.cluster), "--keyspace", keyspace, *words)

    def verify_authentication(self) -> None:
        client = auth.connect(self.leader().endpoint, None)
        try:
            client.get(b"-", timeout=30)
        except grpc.RpcError as error:
            if error.code() not in (grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.UNAUTHENTICATED):
                raise
        else:
            raise ClusterError(f"the benchmark needs authentication, but {self.name} serves a read without a token")
        finally:
            client.close()

    def leader(self, keyspace: str | None = None) -> Any:
        def find() -> Any:
            for node in self.nodes:
                client = auth.connect(node.endpoint, self.token, keyspace)
                status = client.status()
                client.close()
                if status["leader"] == status["header"]["member_id"]:
                    return node
            return None

        return processes.wait_until("a leader", find, 30)

    def revision(self) -> int:
        client = auth.connect(self.leader().endpoint, self.token)
        try:
            return int(client.get(b"-", timeout=30)["header"]["revision"])
        finally:
            client.close()


def add_options(parser: argparse.ArgumentParser) -> None:
    add_keys_option(parser)
    add_put_options(parser)


def put_figures(options: argparse.Namespace, cluster: Cluster, seed: int) -> dict[str, float]:
    figures = load.measure(options.tools, cluster, "put", put_cycles.CLIENTS, keys=keys_of(options), seed=seed,
                           seconds=options.put_seconds or options.seconds, **cluster.credentials())
    return {"cpu_us": figures["server_cpu_us"], "rate": figures["rate"], "puts": figures["operations"],
            "cores_used_by_others": figures["cores_used_by_others"]}


def read_figures(options: argparse.Namespace, cluster: Cluster, is_pds: bool = False) -> dict[str, float]:
    base = cluster.leader("fhir").fhir
    return h2load(options, cluster, [f"Patient/{number}" for number in NUMBERS], READ_CLIENTS, token=cluster.bearer,
                  base=base.removesuffix("/fhir") + PDS if is_pds else base, headers=[f"x-request-id: {uuid.uuid4()}"] if is_pds else [])


def isolation(options: argparse.Namespace, cluster: Cluster, users: auth.Users) -> dict[str, float]:
    """The quiet tenant's p99 alone, and beside a tenant at ten times its limit."""
    users.ctl("root").ok("auth", "limit", *endpoints(cluster.cluster), "noisy", "--rate", TENANT_RATE)

    def command(name: str, rate: int, seconds: float) -> Any:
        return load.words(options.tools, [cluster.leader().endpoint], "put", 64, keys=keys_of(options), rate=rate,
                          seconds=seconds, survive=True, token=users.token(name))

    def quiet_p99() -> float:
        figures = load.finish(load.start(command("quiet", TENANT_RATE, options.seconds)), "the quiet tenant")
        if figures["failures"] or Histogram(figures["refusals"]).total:
            raise ClusterError(f"the quiet tenant was refused: {json.dumps(figures['first_failure'])}")
        return float(Histogram(figures["histograms"]["put"]).percentile(99))

    alone = quiet_p99()
    noisy = load.start(command("noisy", 10 * TENANT_RATE, options.seconds + 1))
    beside = quiet_p99()
    figures = load.finish(noisy, "the noisy tenant")
    refused = Histogram(figures["refusals"]).total
    return {"alone_us": alone, "beside_us": beside, "refused_share": refused / (refused + figures["operations"])}


def mean_figures(rounds: list[dict[str, float]]) -> dict[str, float]:
    """A median would leave out the round that has a compaction. The CPU of a put is the total over all puts."""
    means = {figure: statistics.fmean(one[figure] for one in rounds) for figure in rounds[0]}
    if "puts" in means:
        means["cpu_us"] = statistics.fmean([one["cpu_us"] for one in rounds], [one["puts"] for one in rounds])
    return means


def run(options: argparse.Namespace, results: Results) -> None:
    folder = options.dir.resolve() / "security"
    shutil.rmtree(folder, ignore_errors=True)
    # In this order, the clusters that `--loaded` gives hold their ports before the new one chooses its own.
    servers = {"off": options.bin / "spined", "etcd": Path(stores.ETCD), "on": options.bin / "spined"}
    clusters: dict[str, Cluster] = {}
    rounds: dict[str, list[dict[str, float]]] = defaultdict(list)
    try:
        for name, server in servers.items():
            cluster = clusters[name] = Cluster(folder / name, server, options.bin, name != "off")
            cluster.prepare(options)
            if cluster.is_secured:
                cluster.verify_authentication()
        secured = clusters["on"]
        for number, cluster in put_cycles.turns(options, list(clusters.values()), keys_of(options), results.failed):
            rounds[f"put, {cluster.cluster.folder.name}"].append(put_figures(options, cluster, number))
        clusters["etcd"].stop()
        say("FHIR reads")
        for _ in range(options.rounds):
            rounds["FHIR read, off"].append(read_figures(options, clusters["off"]))
            for name, words in AUDITING.items():
                secured.audit("fhir", *words)
                rounds[f"FHIR read, {name}"].append(read_figures(options, secured))
                if "--durable" not in words:
                    rounds[f"PDS read, {name}"].append(read_figures(options, secured, is_pds=True))
        secured.audit("fhir", "writes", "--no-durable")
        assert secured.users
        say("Two tenants")
        rounds["tenants"] = [isolation(options, secured, secured.users) for _ in range(options.rounds)]
    finally:
        for cluster in clusters.values():
            cluster.stop()
        shutil.rmtree(folder, ignore_errors=True)
    means = {name: mean_figures(measured) for name, measured in rounds.items()}
    for name, measured in rounds.items():
        results.add(name, rounds=measured, **means[name], **({"is_in_cycle": not options.quick} if "puts" in means[name] else {}))
    tenants = means.pop("tenants")
    results.print_context()
    table(["request", "server CPU, µs", "a second"], [[name, each["cpu_us"], each["rate"]] for name, each in means.items()])
    table(["quiet tenant's p99 alone, ms", "beside the noisy one", "share of the noisy one's puts refused"],
          [[tenants["alone_us"] / 1000, tenants["beside_us"] / 1000, tenants["refused_share"]]])
    print_bars([*((f"CPU: {ours} over {baseline}", ratio(means[ours]["cpu_us"], means[baseline]["cpu_us"]), "<=", limit)
                  for ours, baseline, limit in (("put, on", "put, etcd", 0.45), ("put, on", "put, off", 1.25),
                                                ("FHIR read, on", "FHIR read, off", 1.25),
                                                ("FHIR read, reads audited", "FHIR read, on", 1.15),
                                                ("PDS read, reads audited", "PDS read, on", 1.25))),
                ("quiet tenant's p99, beside over alone", tenants["beside_us"] / tenants["alone_us"], "<=", 2)])
