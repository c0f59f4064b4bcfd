"""The drill of a standby: the loss of a whole site, the way back, and an attack beside a delayed standby."""

import json
import shutil
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

from . import backups, documents, fhir, s3
from .backups import endpoints
from .cluster import ClusterError
from .secured import SecuredCluster
from .spinectl import Spinectl
from .traffic import Traffic

BACKUPS, DOCUMENTS = "backups", "documents"
USERS = {"recovery-team": ["recovery", "auditor", "records"], "lab-feed": ["records"]}
PATIENTS = 40


class Site:
    """A secured cluster with buckets of its own. Without an S3 server, it has directories and no documents."""

    def __init__(self, folder: Path, binaries: Path, nodes: int, credentials: dict[str, str] | None) -> None:
        self.folder, self.server = folder, s3.Server(folder / "s3", credentials) if credentials else None
        words = ["env", *(f"{name}={value}" for name, value in (credentials or {}).items())]
        self.cluster = cluster = SecuredCluster(folder, binaries, tls=False, nodes=nodes, wrap=lambda _: words)
        cluster.start()
        cluster.wait_serving()
        if self.server:
            self.server.create_bucket(BACKUPS)
            self.server.create_bucket(DOCUMENTS, locks=False)
            Spinectl(binaries).ok("settings", "set", "document-bucket", self.server.url(DOCUMENTS, "live"), *endpoints(cluster))
        self.environment = (credentials or {}) | {"SPINE_CONFIG": str(folder.parent / "contexts.yaml")}
        self.team = Spinectl(binaries, self.environment, lambda: ["--context", folder.name, "--timeout", 60])

    def secure(self, identity: Path) -> "Site":
        self.cluster.enable_access_control(USERS, auditing="writes", limits=False, two_person=False)
        Spinectl(self.cluster.binaries, self.environment).ok(
            "context", "set", self.folder.name, *endpoints(self.cluster), "--credentials", self.cluster.credentials_file("recovery-team"), "--identity", identity)
        return self

    def repository(self, name: str) -> str:
        return self.server.url(BACKUPS, name) if self.server else str(self.folder / "repositories" / name)

    def archived(self) -> Any:
        return backups.wait_archived(self.cluster.ctl("recovery-team"), self.cluster)

    def follow(self, primary: "Site", copy: str, *words: object) -> list[object]:
        """Catches up once. Returns the option that trusts the primary's backups."""
        status = primary.archived()
        trust: list[object] = ["--signer", status["signer"]]
        self.team.ok("standby", "follow", status["repository"], "--copy", self.repository(copy), *trust, "--once", *words)
        return trust

    def base(self, user: str = "root") -> fhir.Server:
        return fhir.Server(self.cluster.nodes[0].fhir, token=self.cluster.login(user))

    def destroy(self) -> None:
        self.cluster.kill()
        self.cluster.delete()
        if self.server:
            self.server.stop()
        for name in ("s3", "repositories"):
            shutil.rmtree(self.folder / name, ignore_errors=True)


def family_names(site: Site) -> dict[str, str]:
    with closing(site.base()) as server:
        entries = json.loads(server.get("Patient?given=Drill&_count=100").body).get("entry", [])
    return {each["resource"]["id"]: each["resource"]["name"][0]["family"] for each in entries if each["resource"]["resourceType"] == "Patient"}


def rename(site: Site, user: str, names: dict[str, str]) -> None:
    with closing(site.base(user)) as server:
        for name, family in names.items():
            response = server.put(f"Patient/{name}", {"resourceType": "Patient", "id": name, "name": [{"family": family, "given": ["Drill"]}]})
            if response.status not in (200, 201):
                raise ClusterError(f"PUT Patient/{name} got {response.status}: {response.body[:300]!r}")


def require(site: Site, names: dict[str, str], library: documents.Library, when: str) -> None:
    with closing(site.base()) as server:
        if (found := family_names(site)) != names or (wrong := library.wrong(server)):
            raise ClusterError(f"{when}, the cluster " + (f"has {found} instead of {names}" if found != names else f"lacks the content of {wrong}"))


def play(folder: Path, binaries: Path, nodes: int, uses_s3: bool, say: Callable[[str], None]) -> str:
    """Returns a summary."""
    folder.mkdir()
    identity, library = folder / "identity.txt", documents.Library()
    recipient, credentials = backups.make_identity(identity), s3.new_credentials() if uses_s3 else None
    first = Site(folder / "first", binaries, nodes, credentials)
    first.cluster.verify_signatures()
    second, signer = Site(folder / "second", binaries, nodes, credentials).secure(identity), first.secure(identity).cluster.prescriber()
    assert signer
    first.team.ok("backup", "enable", "--repository", first.repository("own"), "--recipient", recipient, "--archive-interval", "1s", "--keep", "1h")
    traffic, names = Traffic(first.cluster, signer), {f"p{number}": f"Family{number}" for number in range(PATIENTS)}
    for turn in range(2):
        for _ in range(3):
            traffic.round()
        with closing(first.base()) as server:
            for key in [f"Binary/scan-{turn}"] if uses_s3 else []:
                library.put(server, key)
        rename(first, "root", dict(list(names.items())[turn::2]))
        trust = second.follow(first, "copy")
    first.destroy()
    began = time.monotonic()
    second.team.ok("standby", "promote", *trust, "--new-repository", second.repository("own"))
    seconds = time.monotonic() - began
    verdict = traffic.check(second.cluster, [])
    require(second, names, library, "after the promotion")
    say(f"A site is lost with its backups and its documents. Its standby is promoted in {seconds:.1f} s, with all {verdict.honest} "
        f"writes of the NHS's services and {len(library.latest().contents)} documents. None of {verdict.dispensed} dispensed prescriptions can be dispensed again.")

    rebuilt = Site(folder / "rebuilt", binaries, nodes, credentials).secure(identity)
    trust = rebuilt.follow(second, "copy")
    names["p0"] = "Married"
    rename(second, "root", {"p0": names["p0"]})
    pause = rebuilt.team.json("standby", "switchover", "--from-context", "second", *trust, "--new-repository", rebuilt.repository("own"))["pause_seconds"]
    require(rebuilt, names, library, "after the switchover")
    say(f"The site is rebuilt as a standby, and takes over again with every write, after a pause of {pause:.1f} s.")

    second.follow(rebuilt, "delayed", "--delay", "1h")
    start = backups.now()
    rename(rebuilt, "lab-feed", dict.fromkeys(list(names)[1:], "Ransom"))
    end = backups.now()
    names["p0"] = "Divorced"
    rename(rebuilt, "root", {"p0": names["p0"]})
    trust = second.follow(rebuilt, "delayed", "--delay", "1h")
    rebuilt.destroy()
    incident = folder / "incident"
    plan = second.team.json("recover", "plan", incident, "--repository", second.repository("delayed"), *trust, "--exclude", f"lab-feed@{start}..{end}")
    warnings = second.team.ok("recover", "run", incident, "--plan", plan["planSha256"]).stderr
    if "restored in full" in warnings:
        raise ClusterError(f"the delayed standby was not rolled forward: {warnings}")
    require(second, names, library, "after the recovery")
    if {user["name"]: user["login"] for user in second.cluster.ctl("root").json("user", "list", *endpoints(second.cluster))}["lab-feed"] != "locked":
        raise ClusterError("the standby's own user of the attacker's name is not locked")
    say(f"An attacker overwrites {PATIENTS - 1} patients and destroys that site. spinectl recover rolls the delayed standby forward, and keeps the later honest write.")
    second.destroy()
    return f"promotion {seconds:.1f} s, switchover {pause:.1f} s"
