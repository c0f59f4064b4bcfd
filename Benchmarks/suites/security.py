"""The cost of tokens, write auditing and encryption at rest, and the isolation of a tenant from another's overload."""

import argparse
import json
import secrets
import shutil
import statistics
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from lib import auth, fhir, processes
from lib.backups import endpoints
from lib.cluster import ClusterError
from lib.spinectl import Spinectl

from . import load, stores
from .fhir import h2load
from .histogram import Histogram
from .results import Results, print_bars, table

SHARED = ("quick", "seconds", "rounds")
PUT_CLIENTS, READ_CLIENTS = 256, 16
KEYS, PATIENTS = 100_000, 200
# Puts per second: the quiet tenant's rate, and the limit of the noisy one, which sends ten times as many.
TENANT_RATE = 200


class Cluster(stores.Store):
    """Three nodes, with or without the protections."""

    def __init__(self, folder: Path, binaries: Path, is_secured: bool, extra: Sequence[str] = ()) -> None:
        self.binaries, self.is_secured = binaries, is_secured
        self.users: auth.Users | None = None
        self.token: str | None = None
        self.bearer: str | None = None
        flags: list[object] = []
        if is_secured:
            folder.mkdir(parents=True)
            (folder / "key").write_text(secrets.token_hex(32))
            ctl = Spinectl(binaries)
            ctl.ok("fhir", "keygen", folder / "fhir")
            self.bearer = ctl.ok("fhir", "token", "--signing-key", folder / "fhir" / "signing-key.pem",
                                 "--scope", "system/*.cruds").stdout.strip()
            flags = ["--encryption-key-file", folder / "key", "--auth-token-ttl", "43200", "--fhir-jwks",
                     folder / "fhir" / "jwks.json", "--fhir-issuer", "urn:spine:local", "--fhir-audience", "urn:spine:fhir"]
        super().__init__(folder, binaries / "spined", flags=[*flags, *extra])

    def prepare(self) -> None:
        self.start()
        if self.is_secured:
            self.users = auth.Users(self.cluster, self.binaries)
            self.users.add_role("all", auth.READWRITE, b"")
            for name in ("quiet", "noisy"):
                self.users.add(name, "all")
            for keyspace in ("default", "fhir"):
                self.users.ctl("root").ok("audit", "set", *endpoints(self.cluster), "--keyspace", keyspace, "writes")
            self.token = self.users.token("quiet")
        server = fhir.Server(self.nodes[0].fhir)
        for number in range(PATIENTS):
            patient = {"resourceType": "Patient", "id": f"p{number}", "name": [{"family": f"Test{number}"}]}
            response = server.request("PUT", f"Patient/p{number}", patient,
                                      {"Authorization": f"Bearer {self.bearer}"} if self.bearer else {})
            if response.status != 201:
                raise ClusterError(f"cannot create a Patient: {response.status}, {response.body[:300]!r}")
        server.close()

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
    """The suite has only the shared options."""


def cpu_us(options: argparse.Namespace, cluster: Cluster) -> dict[str, float]:
    token = {"token": cluster.token} if cluster.token else {}
    put = load.measure(options.tools, cluster, "put", PUT_CLIENTS, keys=KEYS, seconds=options.seconds,
                       warm_up=options.warm_up, **token)
    read = h2load(options, cluster, [f"Patient/p{number}" for number in range(PATIENTS)], READ_CLIENTS,
                  token=cluster.bearer, base=cluster.leader("fhir").fhir)
    return {"put": put["server_cpu_us"], "FHIR read": read["cpu_us"]}


def isolation(options: argparse.Namespace, cluster: Cluster, users: auth.Users) -> dict[str, float]:
    """The quiet tenant's p99 alone, and beside a tenant at ten times its limit."""
    users.ctl("root").ok("auth", "limit", *endpoints(cluster.cluster), "noisy", "--rate", TENANT_RATE)

    def command(name: str, rate: int, seconds: float) -> Any:
        return load.words(options.tools, [cluster.leader().endpoint], "put", 64, keys=KEYS, rate=rate, seconds=seconds,
                          survive=True, token=users.token(name))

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


def run(options: argparse.Namespace, results: Results) -> None:
    folder = options.dir.resolve() / "security"
    shutil.rmtree(folder, ignore_errors=True)
    clusters = {name: Cluster(folder / name, options.bin, name == "on") for name in ("off", "on")}
    rounds: dict[str, list[dict[str, float]]] = {"off": [], "on": [], "tenants": []}
    try:
        for cluster in clusters.values():
            cluster.prepare()
        for _ in range(options.rounds):
            for name, cluster in clusters.items():
                rounds[name].append(cpu_us(options, cluster))
        if users := clusters["on"].users:
            rounds["tenants"] = [isolation(options, clusters["on"], users) for _ in range(options.rounds)]
    finally:
        for cluster in clusters.values():
            cluster.stop()
        shutil.rmtree(folder, ignore_errors=True)
    for name, measured in rounds.items():
        results.add(name, rounds=measured)
    off, on, tenants = ({figure: statistics.median(one[figure] for one in measured) for figure in measured[0]}
                        for measured in rounds.values())
    results.print_context()
    table(["server CPU, µs", "off", "on"], [[name, off[name], on[name]] for name in off])
    table(["quiet tenant's p99 alone, ms", "beside the noisy one", "share of the noisy one's puts refused"],
          [[tenants["alone_us"] / 1000, tenants["beside_us"] / 1000, tenants["refused_share"]]])
    print_bars([*((f"CPU of a {name}, on over off", on[name] / off[name], "<=", 1.25) for name in off),
                ("quiet tenant's p99, beside over alone", tenants["beside_us"] / tenants["alone_us"], "<=", 2)])
