"""The backup alarm: without it, a restore with --latest works."""

import os
import shutil

from Recovery import support
from Recovery.support import client, content, manifests, records

# isort: split
from lib import processes
from lib.backups import endpoints, wait_archived

PATIENCE = 90


def run(checks, site):
    source, repository, volume = site.cluster(), site.path("repository"), site.path("volume")
    enable = ["backup", "enable", *endpoints(source), "--repository", repository, "--recipient", site.recipient,
              "--archive-interval", "1s"]
    signer = site.ctl.json(*enable)["signer"]

    def status():
        return site.ctl.json("backup", "status", *endpoints(source))

    def await_alarm(text):
        processes.wait_until(f"an alarm with {text!r}", lambda: text in status().get("alarm", ""), PATIENCE, 0.3)
        assert text in site.ctl.run("doctor", *endpoints(source), "--output", "json").stdout

    def await_point(after):
        processes.wait_until("a new point", lambda: status().get("last_point_time", "") > after["last_point_time"], PATIENCE, 0.3)

    def write():
        kv = client(source)
        kv.call("Compact", {"revision": kv.put(os.urandom(4), b"value")["header"]["revision"]})

    def expect_restorable():
        write()
        healthy = wait_archived(site.ctl, source, PATIENCE)
        with site.restored(repository, "--latest", "--signer", signer) as target:
            assert records(target) == records(source)
        return healthy

    def restart_without_volume():
        source.stop()
        repository.rename(volume)
        repository.mkdir()
        source.start()
        source.wait_serving()

    def mount():
        shutil.rmtree(repository)
        volume.rename(repository)

    write()
    first = wait_archived(site.ctl, source, PATIENCE)
    with checks.check("an empty mount point raises the alarm and gets no second chain; the archive then has no gap"):
        restart_without_volume()
        try:
            write()
            site.ctl.ok("backup", "now", *endpoints(source))
            await_alarm("mount its volume")
            assert "mount its volume" in site.ctl.fails(*enable)
            assert not list(repository.iterdir())
        finally:
            mount()
        await_point(first)
        expect_restorable()
        assert len(site.ctl.json("backup", "list", "--repository", repository)["restorable"]) == 1
    with checks.check("after a second chain at the same path, the first one gets a new point"):
        before = status()
        restart_without_volume()
        site.ctl.ok("backup", "disable", *endpoints(source))
        write()
        site.ctl.ok(*enable)
        await_point(before)
        before = wait_archived(site.ctl, source, PATIENCE)
        source.stop()
        mount()
        source.start()
        source.wait_serving()
        await_point(before)
        expect_restorable()
    for name, damage in (("vanishes", lambda path: path.unlink()),
                         ("is altered", lambda path: path.write_bytes(bytes(path.stat().st_size)))):
        for kind in ("point", "segment"):
            with checks.check(f"a {kind}'s pack that {name} starts a new point"):
                write()
                before = wait_archived(site.ctl, source, PATIENCE)
                packs = [pack for manifest in map(content, manifests(repository)) if manifest["kind"] == kind
                         for keyspace in manifest["keyspaces"] for pack in keyspace["packs"]]
                damage(repository / "packs" / f"{packs[-1]['sha256']}.age")
                await_point(before)
                expect_restorable()
    with checks.check("a --stale point with a one-time key does not cut the chain"):
        stale = site.ctl.json("snapshot", "create", repository, "--stale", "--recipient", site.recipient, *endpoints(source))
        assert stale["signer"] != signer
        expect_restorable()
    with checks.check("an invalid object after the chain's end keeps the alarm up until it is removed"):
        junk = repository / "manifests" / "000000900000.json"
        junk.write_text("junk")
        await_alarm(junk.name)
        assert "unreachable" in site.ctl.fails("snapshot", "restore", repository, *site.identity, "--latest", "--data-dir", site.path("data"))
        junk.unlink()
        expect_restorable()
    with checks.check("a lost repository is started again by disable and enable"):
        before = status()
        repository.rename(site.path("lost"))
        await_alarm(str(repository))
        site.ctl.ok("backup", "disable", *endpoints(source))
        site.ctl.ok(*enable)
        await_point(before)
        expect_restorable()
    with checks.check("enable fails if it cannot write, and keeps the settings"):
        blocked = site.path("blocked")
        (blocked / "manifests").mkdir(parents=True)
        (blocked / "packs").touch()
        assert "cannot write" in site.ctl.fails(*(blocked if word == repository else word for word in enable))
        assert status()["repository"] == str(repository)
    with checks.check("spinectl reports a truncated pack and exits in order while others are being read"):
        kv, damaged = client(source), site.path("damaged")
        for number in range(64):
            kv.put(b"large/%02d" % number, os.urandom(1 << 20))
        point = site.ctl.json("snapshot", "create", damaged, "--recipient", site.recipient, *endpoints(source))
        source.kill()
        pack = content(manifests(damaged)[point["sequence"] - 1])["keyspaces"][0]["packs"][0]
        os.truncate(damaged / "packs" / f"{pack['sha256']}.age", 100)
        for _ in range(30):
            assert "truncated" in site.ctl.fails("snapshot", "restore", damaged, *site.identity, "--data-dir", site.path("data"))
    source.kill()


if __name__ == "__main__":
    support.main("The health of backups", run)
