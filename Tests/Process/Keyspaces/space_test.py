"""Erased replicas free their space, and splits and moves take none that is missing (docs/operations/space.md)."""

import os
from contextlib import suppress

import grpc
import pytest
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import log
from Keyspaces.support import split, wait_placed

MIB = 1 << 20
QUOTA = 40 * MIB
FLAGS = ["--log-bytes-kept", str(64 * MIB), "--quota-backend-bytes"]
VALUE_BYTES = MIB // 4
GONE = "freed the disk space of an erased replica"


@pytest.fixture
def site(sites):
    return sites([*FLAGS, str(QUOTA)])


def fill(site, keyspace, mebibytes):
    """Writes random values, and returns a piece of each. Stops at NOSPACE."""
    client, pieces = site.connect(site.founders[1], keyspace), []
    for number in range(mebibytes * MIB // VALUE_BYTES):
        value = os.urandom(VALUE_BYTES)
        try:
            client.put(b"%04d" % number, value, timeout=30)
        except grpc.RpcError as error:
            assert "space exceeded" in error.details(), error
            break
        pieces.append(value[1000:1024])
    return pieces


def files(node):
    for path in node.data.rglob("*"):
        with suppress(FileNotFoundError, IsADirectoryError):
            yield path.read_bytes()


def holds(node, pieces):
    return any(piece in content for content in files(node) for piece in pieces[::16] + pieces[-1:])


def state_bytes(node):
    total = 0
    for path in (node.data / "state").glob("*.sst"):
        with suppress(FileNotFoundError):
            total += path.stat().st_size
    return total


def wait_reclaimed(site):
    eventually("the erasures", lambda: "deleting" not in site.ok("keyspace", "list") and not any(
        (node.data / "erased").exists() and "keyspace" in (node.data / "erased").read_text() for node in site.nodes), pause=0.5)


def delete(site, keyspace):
    site.ok("keyspace", "delete", keyspace, "--confirm", keyspace)


def is_writable(site):
    return site.run("put", "k", "v", at=site.founders).returncode == 0


def raised(site):
    return sum(log(node).count("no space: writes are refused") for node in site.nodes)


def restart(site):
    """It also flushes the memtables, whose rows count in no replica's size."""
    site.stop()
    site.start()
    site.wait_serving()


def fill_unmeasured(site, keyspace, mebibytes):
    """The replicas' size stays at 1 MiB, so a copy begins although it cannot fit. Without a table they would count their rows."""
    fill(site, keyspace, 1)
    restart(site)
    return fill(site, keyspace, mebibytes - 1)


def fill_to_alarm(site, keyspace):
    site.ok("keyspace", "create", keyspace)
    pieces = fill(site, keyspace, QUOTA // MIB + 2)
    eventually("NOSPACE", lambda: not is_writable(site))
    return pieces


def test_a_deletion_ends_nospace_and_erases_the_values(site):
    """after NOSPACE and a deletion, writes resume and no file holds the values"""
    site.ok("put", "kept", "value")
    pieces = fill_to_alarm(site, "large")
    assert all(holds(node, pieces) for node in site.nodes)
    delete(site, "large")
    eventually("writes", lambda: is_writable(site))
    wait_reclaimed(site)
    assert not any(holds(node, pieces) for node in site.nodes)
    assert "value" in site.ok("get", "kept")


@pytest.mark.full
def test_splits_take_only_the_space_that_is_free(site):
    def listed(keyspace="people"):
        return site.json("shard", "list", keyspace)

    def wait_split(keyspace):
        eventually("the split", lambda: [shard["state"] for shard in listed(keyspace)["shards"]] == ["serving"] * 2, pause=1)

    alarms = raised(site)
    with check("a split that runs short is given up before NOSPACE, and its copies are freed"):
        site.ok("keyspace", "create", "people", "--sharded", "--split-bytes", 0)
        site.ok("keyspace", "create", "ballast")
        fill(site, "ballast", 12)
        pieces = fill_unmeasured(site, "people", 14)
        site.refuses("shard", "split", "people", "--shard", 1, saying="ran short of space")
        assert "ran short of space" in site.ok("shard", "list", "people")
        wait_reclaimed(site)
        assert raised(site) == alarms and all(state_bytes(node) < 28 * MIB for node in site.nodes)
    with check("without the space for the copy no split begins, and shard list says why"):
        site.ok("keyspace", "create", "past", "--sharded", "--split-bytes", 0)
        fill(site, "past", 2)
        site.connect(site.founders[0], "past").delete(b"\0", range_end=b"\0")
        restart(site)
        site.refuses("shard", "split", "people", "--shard", 1, saying="of free space")
        site.ok("shard", "set", "people", "--split-bytes", 10 * MIB)
        eventually("the reason", lambda: "the copy needs" in listed().get("last_failure", ""), pause=1)
        assert raised(site) == alarms and len(listed()["shards"]) == 1 and is_writable(site)
    with check("with the space, the shard splits by size, and the old one is freed"):
        delete(site, "ballast")
        wait_split("people")
        eventually("the old shard", lambda: all(any(
            "people.1 " in line and GONE in line for line in log(node).splitlines()) for node in site.nodes))
        assert raised(site) == alarms and "last_failure" not in listed()
        assert all(holds(node, pieces) and state_bytes(node) < 18 * MIB for node in site.nodes)
    with check("a shard that holds only history splits by size"):
        site.ok("shard", "set", "past", "--split-bytes", 3 * MIB // 2)
        wait_split("past")
    delete(site, "past")
    delete(site, "people")
    wait_reclaimed(site)


@pytest.mark.full
def test_moves_take_only_the_space_that_is_free(site):
    source = site.founders[0]
    with check("a member without the space gives up a move, and the keyspace keeps its replicas"):
        site.ok("keyspace", "create", "moved")
        pieces = fill_unmeasured(site, "moved", 12)
        site.flags[-1] = str(8 * MIB)
        target = site.add_storage(source.zone)
        site.flags[-1] = str(QUOTA)
        site.wait_serving()
        site.run("member", "drain", source.name)
        eventually("the end of the move", lambda: "aborted for lack of space" in log(target) and GONE in log(target))
        wait_placed(site, "the old replicas", lambda counts: set(counts) == {"n1", "n2", "n3"})
        eventually("writes", lambda: is_writable(site))
    with check("with the space the replica moves, and its old member keeps none of its values"):
        site.stop([target])
        site.start([target])
        wait_placed(site, "the move", lambda counts: source.name not in counts)
        wait_reclaimed(site)
        assert holds(target, pieces) and not holds(source, pieces)
    delete(site, "moved")
    wait_reclaimed(site)


@pytest.mark.full
def test_an_erasure_resumes_after_a_crash_with_encryption(site):
    """an encrypted cluster that crashes during the erasure frees the space after its start"""
    key = site.folder / "master.key"
    key.write_text(os.urandom(32).hex())
    key.chmod(0o600)
    site.flags += ["--encryption-key-file", str(key)]
    restart(site)
    fill_to_alarm(site, "sealed")
    holders = split(site, "sealed")[0]
    delete(site, "sealed")
    site.kill()
    assert any("keyspace sealed" in (node.data / "erased").read_text() for node in holders), "the crash came too late"
    site.start()
    eventually("writes", lambda: is_writable(site))
    wait_reclaimed(site)
    assert all(state_bytes(node) < MIB and len(list((node.data / "log").glob("segment-*"))) <= 2 for node in holders)
