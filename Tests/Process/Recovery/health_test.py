"""The backup alarm: without it, a restore with --latest works."""

import os
import shutil

import pytest
from Harness.calls import PATIENCE
from Harness.checks import check
from lib import processes
from lib.backups import endpoints, wait_archived
from Recovery.support import client, content, manifests, records


class Backup:
    """One node whose archive is up to date."""

    def __init__(self, site):
        self.site, self.source = site, site.cluster()
        self.repository, self.volume = site.path("repository"), site.path("volume")
        self.enable = ["backup", "enable", *endpoints(self.source), "--repository", self.repository,
                       "--recipient", site.recipient, "--archive-interval", "1s"]
        self.write()
        self.signer = site.ctl.json(*self.enable)["signer"]
        self.write()
        self.first = wait_archived(site.ctl, self.source, PATIENCE)

    def status(self):
        return self.site.ctl.json("backup", "status", *endpoints(self.source))

    def await_alarm(self, text):
        processes.wait_until(f"an alarm with {text!r}", lambda: text in self.status().get("alarm", ""), PATIENCE, 0.3)
        assert text in self.site.ctl.run("doctor", *endpoints(self.source), "--output", "json").stdout

    def await_point(self, after):
        processes.wait_until("a new point", lambda: self.status().get("last_point_time", "") > after["last_point_time"], PATIENCE, 0.3)

    def write(self):
        kv = client(self.source)
        kv.call("Compact", {"revision": kv.put(os.urandom(4), b"value")["header"]["revision"]})

    def expect_restorable(self):
        self.write()
        healthy = wait_archived(self.site.ctl, self.source, PATIENCE)
        with self.site.restored(self.repository, "--latest", "--signer", self.signer) as target:
            assert records(target) == records(self.source)
        return healthy

    def restart_without_volume(self):
        self.source.stop()
        self.repository.rename(self.volume)
        self.repository.mkdir()
        self.source.start()
        self.source.wait_serving()

    def mount(self):
        shutil.rmtree(self.repository)
        self.volume.rename(self.repository)


@pytest.fixture
def backup(site):
    return Backup(site)


@pytest.mark.full
def test_an_empty_mount_point_raises_the_alarm(site, backup):
    """An empty mount point raises the alarm and gets no second chain; the archive then has no gap."""
    backup.restart_without_volume()
    backup.write()
    site.ctl.ok("backup", "now", *endpoints(backup.source))
    backup.await_alarm("mount its volume")
    assert "mount its volume" in site.ctl.fails(*backup.enable)
    assert not list(backup.repository.iterdir())
    backup.mount()
    backup.await_point(backup.first)
    backup.expect_restorable()
    assert len(site.ctl.json("backup", "list", "--repository", backup.repository)["restorable"]) == 1


@pytest.mark.full
def test_a_chain_continues_after_a_second_one_at_its_path(site, backup):
    """After a second chain at the same path, the first one gets a new point."""
    before = backup.status()
    backup.restart_without_volume()
    site.ctl.ok("backup", "disable", *endpoints(backup.source))
    backup.write()
    site.ctl.ok(*backup.enable)
    backup.await_point(before)
    before = wait_archived(site.ctl, backup.source, PATIENCE)
    backup.source.stop()
    backup.mount()
    backup.source.start()
    backup.source.wait_serving()
    backup.await_point(before)
    backup.expect_restorable()


@pytest.mark.full
@pytest.mark.parametrize("kind", ["point", "segment"])
@pytest.mark.parametrize(("name", "damage"), [
    ("vanishes", lambda path: path.unlink()),
    ("is altered", lambda path: path.write_bytes(bytes(path.stat().st_size)))], ids=["missing", "altered"])
def test_a_damaged_pack_starts_a_new_point(site, backup, kind, name, damage):
    with check(f"a {kind}'s pack that {name} starts a new point"):
        backup.write()
        before = wait_archived(site.ctl, backup.source, PATIENCE)
        packs = [pack for manifest in map(content, manifests(backup.repository)) if manifest["kind"] == kind
                 for keyspace in manifest["keyspaces"] for pack in keyspace["packs"]]
        damage(backup.repository / "packs" / f"{packs[-1]['sha256']}.age")
        backup.await_point(before)
        backup.expect_restorable()


@pytest.mark.full
def test_a_stale_point_does_not_cut_the_chain(site, backup):
    """A --stale point with a one-time key does not cut the chain."""
    stale = site.ctl.json("backup", "create", backup.repository, "--stale", "--recipient", site.recipient, *endpoints(backup.source))
    assert stale["signer"] != backup.signer
    backup.expect_restorable()


def test_an_invalid_object_keeps_the_alarm_up(site, backup):
    """An invalid object after the chain's end keeps the alarm up until it is removed."""
    junk = backup.repository / "manifests" / "000000900000.json"
    junk.write_text("junk")
    backup.await_alarm(junk.name)
    assert "unreachable" in site.ctl.fails("backup", "restore", backup.repository, *site.identity, "--latest", "--data-dir", site.path("data"))
    junk.unlink()
    backup.expect_restorable()


@pytest.mark.full
def test_a_lost_repository_is_started_again(site, backup):
    """A lost repository is started again by disable and enable."""
    before = backup.status()
    backup.repository.rename(site.path("lost"))
    backup.await_alarm(str(backup.repository))
    site.ctl.ok("backup", "disable", *endpoints(backup.source))
    site.ctl.ok(*backup.enable)
    backup.await_point(before)
    backup.expect_restorable()


@pytest.mark.full
def test_enable_fails_if_it_cannot_write(site, backup):
    """Enable fails if it cannot write, and keeps the settings."""
    blocked = site.path("blocked")
    (blocked / "manifests").mkdir(parents=True)
    (blocked / "packs").touch()
    assert "cannot write" in site.ctl.fails(*(blocked if word == backup.repository else word for word in backup.enable))
    assert backup.status()["repository"] == str(backup.repository)


@pytest.mark.full
def test_a_truncated_pack_ends_a_restore_in_order(site):
    """spinectl reports a truncated pack and exits in order while others are being read."""
    source = site.cluster()
    kv, damaged = client(source), site.path("damaged")
    for number in range(64):
        kv.put(b"large/%02d" % number, os.urandom(1 << 20))
    point = site.ctl.json("backup", "create", damaged, "--recipient", site.recipient, *endpoints(source))
    source.kill()
    pack = content(manifests(damaged)[point["sequence"] - 1])["keyspaces"][0]["packs"][0]
    os.truncate(damaged / "packs" / f"{pack['sha256']}.age", 100)
    for _ in range(30):
        assert "truncated" in site.ctl.fails("backup", "restore", damaged, *site.identity, "--data-dir", site.path("data"))
