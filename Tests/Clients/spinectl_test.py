"""spinectl against three nodes: help, verbs, output, watches, leases, keyspaces, failover, and recovery points."""

import argparse
import base64
import json
import re
import select
import shlex
import shutil
import signal
import subprocess
import sys
import threading
from contextlib import contextmanager
from pathlib import Path

import grpc

sys.path.insert(0, str(Path(__file__).resolve().parent.parent.parent / "Cluster"))
from lib import etcd, processes, records  # noqa: E402
from lib.checks import Checks  # noqa: E402
from lib.cluster import LocalCluster, free_base_port  # noqa: E402
from lib.records import put  # noqa: E402

# Any well-formed age public key; nothing is encrypted to it.
RECIPIENT = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"


class Spinectl:
    def __init__(self, program, endpoints):
        self.program, self.endpoints = program, endpoints

    def __call__(self, *words, code=0, stdin="", endpoints=None, connects=True):
        where = ["--endpoints", ",".join(endpoints or self.endpoints)] if connects else []
        result = subprocess.run([self.program, *map(str, words), *where], input=stdin,
                                capture_output=True, text=True, timeout=120)
        assert result.returncode == code, f"{words}: {result}"
        return result.stdout if code == 0 else result.stderr + result.stdout

    def json(self, *words, **options):
        return json.loads(self(*words, "-o", "json", **options))

    @contextmanager
    def running(self, *words, endpoints=None, stdout=subprocess.PIPE):
        """A verb that prints until it is stopped. Its pipes are unbuffered, so `select` sees every line."""
        command = [self.program, *map(str, words), "--endpoints", ",".join(endpoints or self.endpoints)]
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=stdout, stderr=subprocess.PIPE,
                              bufsize=0) as process:
            try:
                yield process
            finally:
                process.kill()


def has_output(pipe, seconds=60):
    return bool(select.select([pipe], [], [], seconds)[0])


def next_line(pipe):
    assert has_output(pipe), "no output within 60 s"
    line = pipe.readline().decode()
    assert line, "the process ended"
    return line


def ending(process):
    """The exit code and standard error."""
    return process.wait(60), process.stderr.read().decode()


def text(kv):
    return tuple(base64.b64decode(kv[field]).decode() for field in ("key", "value"))


def descendants(command, path=()):
    for verb in command.get("subcommands", []):
        if (words := (*path, verb["commandName"])) != ("help",):
            yield words, verb
            yield from descendants(verb, words)


def check_example(spinectl, verbs, path, example):
    example = example.replace("$(age-keygen -y identity.txt)", RECIPIENT)
    program, *words = shlex.split(re.sub(r" < \S+$", "", example))
    assert program == "spinectl" and tuple(words[:len(path)]) == path, f"{example}: not an example of {path}"
    called = max((verb for verb in verbs if tuple(words[:len(verb)]) == verb), key=len)
    arguments = verbs[called]["arguments"]
    kinds = {("--" if name["kind"] == "long" else "-") + name["name"]: argument["kind"]
             for argument in arguments for name in argument.get("names", [])}
    rest, positionals = iter(words[len(called):]), []
    for word in rest:
        if not word.startswith("-"):
            positionals.append(word)
            continue
        assert word in kinds, f"{example}: no option {word}"
        if kinds[word] == "option":
            next(rest)
    slots = [argument for argument in arguments if argument["kind"] == "positional"]
    assert len(positionals) <= len(slots) or any(slot["isRepeating"] for slot in slots), f"{example}: {positionals}"
    # The parser reports an unknown option only once it has validated the rest, and then runs nothing.
    said = spinectl(*words, "--zzz", code=64, connects=False)
    assert "Unknown option '--zzz'" in said, f"{example}: {said}"


def check_help(checks, spinectl):
    verbs = dict(descendants(json.loads(spinectl("--experimental-dump-help", connects=False))["command"]))
    with checks.check("--help lists every verb once, in a named group"):
        _, *groups = re.split(r"(?m)^[A-Z ]+ SUBCOMMANDS:$", spinectl("--help", connects=False))
        listed = re.findall(r"(?m)^  ([a-z]+)", "".join(groups))
        assert len(groups) > 1 and sorted(listed) == sorted(path[0] for path in verbs if len(path) == 1), listed
    with checks.check("every verb has examples that fit a terminal and that the parser accepts"):
        assert len(verbs) > 100, len(verbs)
        for path, verb in verbs.items():
            section = verb.get("discussion", "").partition("Examples:\n")[2]
            assert section, f"{' '.join(path)} has no example"
            assert max(map(len, section.splitlines())) < 80, section
            for example in section.replace("\\\n", "").splitlines():
                check_example(spinectl, verbs, path, example)


def check_verbs(checks, spinectl, cluster):
    with checks.check("put and get, as table and JSON"):
        spinectl("put", "greeting", "hello world")
        assert "hello world" in spinectl("get", "greeting")
        spinectl("put", "greeting", "hello again")
        kvs = spinectl.json("get", "greeting")["kvs"]
        assert [text(kv) for kv in kvs] == [("greeting", "hello again")], kvs
        assert kvs[0]["version"] == 2 and kvs[0]["mod_revision"] == 3, kvs
        assert kvs[0]["create_revision"] == 2, kvs
    with checks.check("ranges: prefix, limit, order, revision, count"):
        for i in range(5):
            spinectl("put", f"many/{i}", f"value {i}")
        answer = spinectl.json("get", "many/", "--prefix", "--limit", 2, "--sort-by", "value",
                               "--order", "descend")
        assert [text(kv)[0] for kv in answer["kvs"]] == ["many/4", "many/3"], answer
        assert answer["count"] == 5, answer
        old = spinectl.json("get", "greeting", "--rev", 2)["kvs"]
        assert text(old[0])[1] == "hello world", old
    with checks.check("txn takes the branch that its conditions choose"):
        script = 'version("greeting") = "2"\n\nput greeting "by txn"\nget greeting\n\nget greeting\n'
        first, second = (spinectl.json("txn", stdin=script) for _ in range(2))
        assert first["succeeded"] and not second["succeeded"], (first, second)
        assert text(first["results"][1]["kvs"][0])[1] == "by txn", first
    with checks.check("del says how many"):
        assert spinectl.json("del", "many/", "--prefix")["deleted"] == 5
        assert spinectl.json("del", "many/", "--prefix")["deleted"] == 0
    with checks.check("status and members name all three"):
        rows = spinectl.json("status")
        assert sorted(row["endpoint"] for row in rows) == sorted(cluster.endpoints), rows
        assert [row["leader"] for row in rows].count(True) == 1, rows
        members = json.dumps(spinectl.json("members"))
        assert all(n.name in members and n.client in members for n in cluster.nodes), members
    with checks.check("zones: who stands where, and what the loss of one would cost"):
        found = spinectl.json("zones")
        assert [(row["zone"], row["members"]) for row in found["zones"]] == [
            (n.zone, [n.name]) for n in cluster.nodes], found
        assert (found["in_force"], found["assured"], found["overridden"]) == (0, 2, False), found
        assert "outlives the loss of any one zone" in spinectl("zones")
        assert spinectl.json("zones", "prefer", "z2")["preferred"] == "z2"
        assert spinectl.json("zones", "prefer", "--none")["preferred"] == ""
        assert "no write waits for a zone" in spinectl("zones", "override", code=1)
        for words in (["require", "0"], ["require", "two"], ["prefer"], ["prefer", "z2", "--none"]):
            spinectl("zones", *words, code=64)
    with checks.check("query finds by terms, history tells deletions"):
        client = records.Client(cluster.endpoints[0])
        client.write([put(b"q/1", b"one", [(b"family", b"ab")]),
                      put(b"q/2", b"two", [(b"family", b"b")])])
        client.close()
        for terms, wanted in [(["family^=a"], ["q/1"]), (["family>=ab"], ["q/1", "q/2"]),
                              (["family>=ab", "family<b"], ["q/1"]), (["family=a"], [])]:
            found = [text(record)[0] for record in spinectl.json("query", *terms)]
            assert found == wanted, (terms, found)
        assert "family=b" in spinectl("query", "family=b")
        spinectl("query", "family", code=64)
        spinectl("del", "q/1")
        deletion, put_before = spinectl.json("history", "q/1")
        assert deletion["deleted_at"] > put_before["record"]["mod_revision"], deletion
        assert text(put_before["record"]) == ("q/1", "one"), put_before
    with checks.check("keyspaces are apart"):
        spinectl("put", "only-here", "1", "--keyspace", "fhir")
        assert spinectl.json("get", "only-here")["count"] == 0
        assert spinectl.json("get", "only-here", "--keyspace", "fhir")["count"] == 1
        spinectl("del", "only-here", "--keyspace", "fhir")
        assert "nowhere" in spinectl("get", "x", "--keyspace", "nowhere", code=1)


def check_watch(checks, spinectl, cluster):
    def write(key, value, *words):
        return spinectl.json("put", key, value, *words)["revision"]

    first = write("w/a", "one")
    write("x", "outside")
    second = write("w/a", "two\nlines")
    third = write("w/b", "three")
    deleted = spinectl.json("del", "w/", "--prefix")["revision"]
    with checks.check("watch replays a key, a prefix or a range from a revision, and stops at --count"):
        lines = [f"{first}  PUT  w/a  one", f"{second}  PUT  w/a  0x74776f0a6c696e6573", f"{third}  PUT  w/b  three",
                 f"{deleted}  DELETE  w/a", f"{deleted}  DELETE  w/b"]
        assert spinectl("watch", "w/", "--prefix", "--rev", first, "--count", 5).splitlines() == lines
        assert spinectl("watch", "w/a", "w/c", "--rev", second, "--count", 3).splitlines() == lines[1:4]
        assert spinectl("watch", "w/b", "--rev", first, "--count", 2, "--prev-kv").splitlines() == [
            lines[2], f"{lines[4]}  previous  three"]
    with checks.check("watch prints JSON lines"):
        said = spinectl("watch", "w/b", "--rev", first, "--count", 2, "--prev-kv", "-o", "json")
        [kv] = spinectl.json("get", "w/b", "--rev", third)["kvs"]
        assert [json.loads(line) for line in said.splitlines()] == [
            {"type": "put", "revision": third, "key": kv["key"], "kv": kv},
            {"type": "delete", "revision": deleted, "key": kv["key"], "previous": kv}], said
    for number in (signal.SIGINT, signal.SIGTERM):
        with checks.check(f"watch prints only new events, each at once, and {number.name} ends it with 0"):
            write("live", "old")
            with spinectl.running("watch", "live") as watch:
                processes.wait_until("an event", lambda: write("live", "new") and has_output(watch.stdout, 0.2), 60)
                assert next_line(watch.stdout).split()[1:] == ["PUT", "live", "new"]
                watch.send_signal(number)
                assert ending(watch) == (0, "")
    with checks.check("a closed pipe ends an idle watch with 0"), spinectl.running("watch", "x", "--rev", first) as watch:
        next_line(watch.stdout)
        watch.stdout.close()
        assert ending(watch) == (0, "")
    with checks.check("an event larger than the pipe arrives whole, and a stalled reader does not keep watch alive"):
        large = "0123456789" * 30_000
        revision = spinectl.json("put", "large", "-", stdin=large)["revision"]
        assert spinectl("watch", "large", "--rev", revision, "--count", 1) == f"{revision}  PUT  large  {large}\n"
        for stop in (lambda process: process.send_signal(signal.SIGINT), lambda process: process.stdout.close()):
            with spinectl.running("watch", "large", "--rev", revision) as watch:
                assert has_output(watch.stdout)
                stop(watch)
                assert ending(watch) == (0, "")
    with (checks.check("watch reports output that cannot be written"), open("/dev/full", "wb") as full,
          spinectl.running("watch", "x", "--rev", first, stdout=full) as watch):
        code, said = ending(watch)
        assert code == 1 and "cannot write to standard output" in said, (code, said)
    with checks.check("watch refuses bad input"):
        for words, wanted in [([], "<key>"), ([""], "KEY is empty"), (["k", "--rev=-1"], "--rev must"),
                              (["k", "--count", 0], "--count must"), (["k", "--count", "many"], "'many'"),
                              (["a", "b", "--prefix"], "exclude each other")]:
            assert wanted in spinectl("watch", *words, code=64), words
        assert "range is empty" in spinectl("watch", "b", "a", code=1)
        assert "nowhere does not exist" in spinectl("watch", "k", "--keyspace", "nowhere", code=1)
    with checks.check("watch and keep-alive continue at another endpoint when theirs is killed"):
        lease = spinectl.json("lease", "grant", 15)["id"]
        revision = write("moving", "before")
        with (spinectl.running("watch", "moving", "--rev", revision, "--count", 2, "--timeout", 60) as watch,
              spinectl.running("lease", "keep-alive", lease) as keeper):
            assert next_line(watch.stdout).split()[-1] == "before"
            next_line(keeper.stdout)
            cluster.kill([cluster.nodes[0]])
            try:
                cluster.wait_serving(cluster.nodes[1:])
                spinectl("put", "moving", "after", endpoints=cluster.endpoints[1:])
                assert next_line(watch.stdout).split()[-1] == "after"
                assert ending(watch) == (0, "")
                while has_output(keeper.stdout, 0):
                    next_line(keeper.stdout)
                assert lease in next_line(keeper.stdout)
            finally:
                cluster.start()
                cluster.wait_serving()
        spinectl("lease", "revoke", lease)
    with checks.check("watch fails when its revision is compacted or its keyspace is deleted"):
        spinectl("keyspace", "create", "brief")
        brief = ["--keyspace", "brief"]
        old, _, new = (write("k", value, *brief) for value in "abc")
        client = etcd.Client(cluster.endpoints[0], keyspace="brief")
        client.call("Compact", {"revision": new, "physical": 1}, timeout=60)
        client.close()
        said = spinectl("watch", "k", "--rev", old, *brief, code=1)
        assert f"cannot watch from revision {old}" in said and "compacted" in said, said
        with spinectl.running("watch", "k", "--rev", new, *brief) as watch:
            next_line(watch.stdout)
            spinectl("keyspace", "delete", "brief", "--confirm", "brief")
            code, said = ending(watch)
            assert code == 1 and "brief does not exist" in said, (code, said)
    with checks.check("in a sharded keyspace watch follows a split; it refuses several shards, and there are no leases"):
        spinectl("keyspace", "create", "split", "--sharded")
        split = ["--keyspace", "split"]
        write("a", "low", *split)
        with spinectl.running("watch", "z", "--rev", write("z", "before", *split), "--timeout", 60, *split) as watch:
            assert next_line(watch.stdout).split()[-1] == "before"
            spinectl("shard", "split", "split", "--at", "m")
            write("z", "after", *split)
            assert next_line(watch.stdout).split()[-1] == "after"
        assert "several shards" in spinectl("watch", "", "--prefix", *split, code=1)
        assert "shards" in spinectl("lease", "grant", 60, *split, code=1)


def check_leases(checks, spinectl, cluster):
    def exists(key):
        return spinectl.json("get", key)["count"] == 1

    with checks.check("a lease is granted, listed, shown with its keys, and revoked with them"):
        lease = re.fullmatch(r"lease ([0-9a-f]{16}) granted with TTL\(600s\)\n", spinectl("lease", "grant", 600))[1]
        spinectl("put", "leased/a", "old")
        assert text(spinectl.json("put", "leased/a", "1", "--lease", lease, "--prev-kv")["previous"])[1] == "old"
        spinectl("put", "leased/b", "2", "--lease", lease.upper())
        assert spinectl.json("get", "leased/a")["kvs"][0]["lease"] == int(lease, 16)
        assert {"id": lease} in spinectl.json("lease", "list") and lease in spinectl("lease", "list").splitlines()
        status = spinectl.json("lease", "timetolive", lease)
        assert 0 < status.pop("ttl") <= 600 and status == {"id": lease, "granted_ttl": 600}, status
        keys = spinectl.json("lease", "ttl", lease, "--keys")["keys"]
        assert sorted(map(base64.b64decode, keys)) == [b"leased/a", b"leased/b"], keys
        assert sorted(spinectl("lease", "timetolive", lease, "--keys").splitlines()[1:]) == ["leased/a", "leased/b"]
        assert spinectl.json("lease", "keep-alive", lease, "--once") == {"id": lease, "ttl": 600}
        assert "not found in keyspace fhir" in spinectl("lease", "revoke", lease, "--keyspace", "fhir", code=1)
        assert spinectl.json("lease", "revoke", lease) == {"revoked": lease}
        assert spinectl.json("get", "leased/", "--prefix")["count"] == 0
        assert {"id": lease} not in spinectl.json("lease", "list")
    with checks.check("small and negative IDs that another client chose can be used as they are listed"):
        client = etcd.Client(cluster.endpoints[0])
        for number, lease in [(0x2A, "000000000000002a"), (-2, "fffffffffffffffe")]:
            client.call("LeaseGrant", {"TTL": 600, "ID": number}, timeout=60)
            assert {"id": lease} in spinectl.json("lease", "list")
            spinectl("lease", "revoke", lease.lstrip("0"))
        client.close()
    with checks.check("keep-alive holds a lease beyond its TTL; after SIGINT the lease expires"):
        lease = spinectl.json("lease", "grant", 6)["id"]
        with spinectl.running("lease", "keep-alive", lease, "-o", "json") as keeper:
            spinectl("put", "kept", "1", "--lease", lease)
            # Five renewals, a third of the TTL apart, span more than the TTL.
            for _ in range(5):
                assert json.loads(next_line(keeper.stdout)) == {"id": lease, "ttl": 6}
            assert exists("kept")
            keeper.send_signal(signal.SIGINT)
            assert ending(keeper) == (0, "")
        processes.wait_until("the expiry", lambda: not exists("kept"), 60, pause=0.5)
    with checks.check("keep-alive fails when the lease is revoked"):
        lease = spinectl.json("lease", "grant", 6)["id"]
        with spinectl.running("lease", "keep-alive", lease) as keeper:
            next_line(keeper.stdout)
            spinectl("lease", "revoke", lease)
            code, said = ending(keeper)
            assert code == 1 and f"lease {lease} not found" in said, (code, said)
    with checks.check("lease and put --lease refuse bad input and unknown leases"):
        for words in (["lease", "revoke"], ["lease", "timetolive"], ["lease", "keep-alive"], ["put", "unleased", "1", "--lease"]):
            for bad in ("xyz", "0", "1" * 17):
                assert f"The value '{bad}' is invalid" in spinectl(*words, bad, code=64), (words, bad)
            assert "not found" in spinectl(*words, "abc", code=1), words
        assert not exists("unleased")
        assert "at least 1" in spinectl("lease", "grant", 0, code=64)
        assert "'1m'" in spinectl("lease", "grant", "1m", code=64)
        assert "too large" in spinectl("lease", "grant", 2 ** 62, code=1)


def check_retention(checks, spinectl):
    with checks.check("retention and holds are set, told and ended"):
        first = spinectl.json("put", "held", "1")["revision"]
        spinectl("put", "held", "2")
        assert spinectl.json("retention")["keeps"] == "uncompacted"
        spinectl("retention", "set", "--revisions", 1)
        spinectl("retention", "set", "--age", "90m")
        [hold] = spinectl.json("hold", "set", "archive", "--for", "36h", "--rev", first + 1)
        assert (hold["name"], hold["revision"]) == ("archive", first + 1), hold
        status = spinectl.json("retention", "show")
        assert status["keeps"] == "age 90m" and status["holds"] == [hold], status
        assert status["history_floor"] == first, status
        assert "archive" in spinectl("hold", "list")
        spinectl("hold", "release", "archive")
        assert "no such hold" in spinectl("hold", "release", "archive", code=1)
        spinectl("retention", "set", "--uncompacted")
        spinectl("retention", "set", "--all", "--uncompacted", code=64)
        spinectl("retention", "set", "--age", "soon", code=64)
    with checks.check("clinical history is not shortened by mistake"):
        words = ["--keyspace", "fhir", "retention", "set", "--age", "3650d"]
        assert "--erase-history" in spinectl(*words, code=1)
        assert spinectl.json("--keyspace", "fhir", "retention")["keeps"] == "all"
        spinectl(*words, "--erase-history")
        assert spinectl.json("--keyspace", "fhir", "retention")["keeps"] == "age 3650d"
        spinectl("--keyspace", "fhir", "retention", "set", "--all")


def check_failures(checks, spinectl, cluster):
    dead = f"127.0.0.1:{free_base_port(1)}"
    with checks.check("endpoints fail over"):
        spinectl("put", "failover", "1", endpoints=[dead, *cluster.endpoints])
        assert spinectl.json("get", "failover", endpoints=[dead, *cluster.endpoints])["count"] == 1
    with checks.check("nobody there: one line and 1"):
        said = spinectl("get", "x", "--timeout", 2, code=1, endpoints=[dead])
        assert len(said.strip().splitlines()) == 1 and dead in said, said
    with checks.check("shared options may stand before the verb"):
        said = subprocess.run(
            [spinectl.program, "--endpoints", ",".join(cluster.endpoints), "-o", "json", "get",
             "nothing-here"], capture_output=True, text=True, timeout=60)
        assert said.returncode == 0 and json.loads(said.stdout)["count"] == 0, said
    with checks.check("a wrong command line: 64"):
        spinectl("get", "x", "--no-such-flag", code=64)
        spinectl("fly", code=64, connects=False)
        spinectl("get", "", code=64)
    with checks.check("status says which node is down, with 1"):
        cluster.kill([cluster.nodes[1]])
        said = subprocess.run([spinectl.program, "status", "--endpoints",
                               ",".join(cluster.endpoints)], capture_output=True, text=True,
                              timeout=60)
        assert said.returncode == 1 and "unreachable" in said.stdout, said
        spinectl("put", "two-of-three", "1")
        cluster.start()
        cluster.wait_serving()


def writing(endpoint, stop):
    """Adds 1 to two keys in each transaction, so that they are equal at every revision."""
    client = etcd.Client(endpoint)
    number = 0
    while not stop.is_set():
        number += 1
        value = b"%d" % number
        try:
            client.txn(success=[{"request_put": {"key": key, "value": value}}
                                for key in (b"cut/a", b"cut/b")])
        except grpc.RpcError:
            pass
    client.close()


def check_recovery(checks, spinectl, cluster, binaries, folder):
    point = folder / "point"
    second = LocalCluster(folder / "second", binaries / "spined")
    client = etcd.Client(cluster.endpoints[0])
    for i in range(300):
        client.put(b"bulk/%d" % (i % 200), b"x" * (i * 7))
    client.delete(b"bulk/1")
    with checks.check("a recovery point taken under writes is a cut, and verifies"):
        stop = threading.Event()
        writer = threading.Thread(target=writing, args=(cluster.endpoints[1], stop), daemon=True)
        writer.start()
        spinectl("snapshot", "create", point)
        stop.set()
        writer.join(20)
        spinectl("snapshot", "verify", point, connects=False)
    with checks.check("create refuses a directory that holds something"):
        spinectl("snapshot", "create", point, code=1)
    with checks.check("verify names a changed, a missing and an added file"):
        files = sorted(path for path in point.rglob("*") if path.is_file())
        for i, harm in enumerate((flip, cut, Path.unlink, add)):
            for file in files:
                copy = folder / f"harmed-{i}-{file.name}"
                shutil.copytree(point, copy)
                harmed = harm(copy / file.relative_to(point)) or copy / file.relative_to(point)
                said = spinectl("snapshot", "verify", copy, code=1, connects=False)
                assert harmed.name in said, f"{harm.__name__} {harmed.name}: {said}"
                shutil.rmtree(copy)
    with checks.check("restore into the cluster that holds data is refused"):
        spinectl("snapshot", "restore", point, code=1)
    second.start()
    second.wait_serving()
    with checks.check("restore of a harmed point is refused, and the cluster stays empty"):
        copy = folder / "harmed"
        shutil.copytree(point, copy)
        flip(max(copy.rglob("*"), key=lambda path: path.stat().st_size if path.is_file() else 0))
        spinectl("snapshot", "restore", copy, code=1, endpoints=second.endpoints)
        assert spinectl.json("get", "", "--prefix", endpoints=second.endpoints)["count"] == 0
    with checks.check("restore into an empty cluster keeps the cut and every older revision"):
        revision = spinectl.json("snapshot", "restore", point,
                                 endpoints=second.endpoints)[0]["revision"]
        second.wait_serving()
        restored = etcd.Client(second.endpoints[2])
        pair = restored.get(b"cut/", range_end=b"cut0")
        assert pair["count"] == 2 and pair["kvs"][0]["value"] == pair["kvs"][1]["value"], pair
        resumed = pair["header"]["revision"]
        assert client.get(b"x")["header"]["revision"] < resumed < 2 ** 53, resumed
        for at in (revision, revision - 1, 300, 100, 3):
            sides = [c.get(b"\0", range_end=b"\0", revision=at)["kvs"]
                     for c in (client, restored)]
            assert sides[0] and sides[0] == sides[1], f"revision {at} differs"
        restored.put(b"after", b"1")
        assert restored.get(b"after")["kvs"][0]["mod_revision"] == resumed + 1
        restored.close()
    with checks.check("a second restore is refused; the cluster has an identity of its own"):
        spinectl("snapshot", "restore", point, code=1, endpoints=second.endpoints)
        ids = {etcd.Client(c.endpoints[0]).status()["header"]["cluster_id"]
               for c in (cluster, second)}
        assert len(ids) == 2, ids
    with checks.check("what was restored survives kill -9 of all nodes"):
        second.kill()
        second.start()
        second.wait_serving()
        assert spinectl.json("get", "bulk/", "--prefix", endpoints=second.endpoints)["count"] == 199
        second.stop()
    client.close()


def flip(file):
    data = bytearray(file.read_bytes())
    data[len(data) // 2] ^= 0x10
    file.write_bytes(data)


def cut(file):
    data = file.read_bytes()
    file.write_bytes(data[:len(data) - 1])


def add(file):
    added = file.with_name("added.bin")
    added.write_bytes(b"not of this point")
    return added


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    options = parser.parse_args()
    processes.exit_on_signals()
    checks = Checks("spinectl")
    with processes.scratch() as folder:
        folder = Path(folder)
        cluster = LocalCluster(folder / "first", options.bin / "spined")
        cluster.start()
        cluster.wait_serving()
        spinectl = Spinectl(options.bin / "spinectl", cluster.endpoints)
        check_help(checks, spinectl)
        check_verbs(checks, spinectl, cluster)
        check_failures(checks, spinectl, cluster)
        check_recovery(checks, spinectl, cluster, options.bin, folder)
        # It takes from the past, which others read.
        check_retention(checks, spinectl)
        check_leases(checks, spinectl, cluster)
        check_watch(checks, spinectl, cluster)
        cluster.stop()
    checks.finish()


if __name__ == "__main__":
    main()
