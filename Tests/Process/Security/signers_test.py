"""The rotation of the keys that sign backups and the audit log (docs/operations/rotate.md)."""

import json
import time

from Harness.calls import eventually
from Harness.checks import check
from lib import auth, backups


def test_verification_follows_rotations(clusters, spinectl, folder):
    site, repository, identity = clusters.serving(), folder / "repository", ["--identity", folder / "identity.txt"]
    recipient = ["--recipient", backups.make_identity(identity[1])]
    enable = ["backup", "enable", "--repository", repository, *recipient, "--archive-interval", "1s"]
    site.ok(*enable)
    first = backups.wait_archived(spinectl, site)["signer"]
    site.refuses("signer", "rotate", saying="authentication is off")
    users = auth.Users(site, site.binaries)
    root = site.ctl(environment=users.ctl("root").environment)

    def signers(key):
        return [row["signer"] for row in root.json("signer", "list") if row["key"] == key]

    def listing(*words):
        return spinectl.json("backup", "list", "--repository", repository, *words)

    def archive(value, points):
        root.ok("put", "key", value)
        eventually("the point", lambda: len(listing()["points"]) >= points)
        backups.wait_archived(users.ctl("root"), site)

    def restored(name, *words):
        root.ok("backup", "restore", repository, *identity, *words, "--keyspace", "default", "--as", name)
        return users.client("root", keyspace=name).get(b"key")["kvs"][0]["value"].decode()

    with check("enabling authentication rotates the keys that exist"):
        assert [(row["key"], row["state"]) for row in root.json("signer", "list")] == [("backup", "replaced"), ("backup", "current"), ("audit", "current")]
        root.ok("auth", "disable")
        site.ok("auth", "enable")
        assert (len(signers("backup")), len(signers("audit"))) == (3, 2)
    root.ok("put", "key", "clean")
    clean = backups.now()
    archive("clean", 2)
    stolen, points = backups.now(), len(listing()["points"])
    time.sleep(0.1)
    root.ok("role", "add", "suspect")
    archive("suspect", points)
    with check("the archive and the log continue through a rotation and a failover"):
        assert len(root.json("signer", "rotate")) == 2
        site.kill()
        site.serve()
        archive("repaired", points + 1)
        assert len(listing("--signer", first)["restorable"]) == 1
        for signer in signers("backup"):
            spinectl.ok("backup", "verify", repository, *identity, "--signer", signer)
        for signer in signers("audit"):
            root.ok("audit", "verify", "--signer", signer)
            eventually("the copy", lambda signer=signer: spinectl.run("audit", "verify", "--repository", repository, *identity, "--signer", signer).returncode == 0)
    with check("a distrusted key signs nothing from then on, not even its successor"):
        *_, old, new = signers("backup")
        distrust = ["--distrust", f"{old}@{stolen}"]
        spinectl.fails("backup", "restore", repository, *identity, "--latest", "--signer", first, *distrust, "--data-dir", folder / "data", saying="--distrust")
        assert restored("before", "--to-time", clean, "--signer", first, *distrust) == "clean"
        assert restored("after", "--latest", "--signer", new, *distrust) == "repaired"
        oldest, old, new = signers("audit")
        assert "has no effect" in root.ok("audit", "verify", *distrust).stderr
        assert "has no effect" in spinectl.ok("backup", "verify", repository, "--distrust", f"{old}@{stolen}").stderr
        assert "truncated" not in root.run("audit", "verify", "--signer", first).stdout
        for ctl, source in ((root, []), (spinectl, ["--repository", repository, *identity])):
            found = ctl.run("audit", "search", *source, "--signer", oldest, "--signer", new, "--distrust", f"{old}@{stolen}", "-o", "json")
            assert found.returncode == 1 and "suspect" not in found.stdout and any(new in entry["detail"] for entry in json.loads(found.stdout)), found
    with check("a manual point elsewhere and a change of the settings follow too"):
        root.ok("backup", "create", folder / "manual", *recipient)
        spinectl.ok("backup", "verify", folder / "manual", "--signer", first)
        root.ok("backup", "disable")
        root.ok("signer", "rotate", "backup")
        root.ok(*enable)
