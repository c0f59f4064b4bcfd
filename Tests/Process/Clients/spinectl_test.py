"""spinectl against three nodes: help, verbs, output, watches, leases, keyspaces, failover, and recovery points."""

import base64
import json
import re
import select
import shlex
import shutil
import signal
import subprocess
import threading
from contextlib import contextmanager
from pathlib import Path

import grpc
import pytest
from Harness.checks import check, is_full
from lib import etcd, processes, records
from lib.cluster import free_base_port
from lib.records import put
from lib.spinectl import Spinectl

# Any well-formed age public key; nothing is encrypted to it.
RECIPIENT = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"


def pointed_at(binaries, *addresses):
    """With spinectl's default timeout, which `Cluster.ctl` would replace."""
    return Spinectl(binaries, options=lambda: ["--endpoints", ",".join(addresses)])


@pytest.fixture
def ctl(binaries, cluster):
    return pointed_at(binaries, *cluster.endpoints)


@contextmanager
def running(ctl, *words, stdout=subprocess.PIPE):
    """A verb that prints until it is stopped. Its pipes are unbuffered, so `select` sees every line."""
    with subprocess.Popen(ctl.command(*words), stdin=subprocess.DEVNULL, stdout=stdout, stderr=subprocess.PIPE,
                          bufsize=0) as process:
        try:
            yield process
        finally:
            process.kill()


def write(ctl, key, value, *words):
    return ctl.json("put", key, value, *words)["revision"]


def exists(ctl, key):
    return ctl.json("get", key)["count"] == 1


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


@pytest.fixture(scope="module")
def verbs(spinectl):
    return dict(descendants(json.loads(spinectl.ok("--experimental-dump-help").stdout)["command"]))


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
    if is_full():
        # The parser reports an unknown option only once it has validated the rest, and then runs nothing.
        # The example's context does not exist here.
        if "--context" in words and path[0] != "context":
            words[words.index("--context"):words.index("--context") + 2] = ["--endpoints", "127.0.0.1:1"]
        said = spinectl.run(*words, "--zzz", code=64).stderr
        assert "Unknown option '--zzz'" in said, f"{example}: {said}"


def test_help_lists_every_verb_in_a_group(spinectl, verbs):
    """--help lists every verb once, in a named group."""
    _, *groups = re.split(r"(?m)^[A-Z ]+ SUBCOMMANDS:$", spinectl.ok("--help").stdout)
    listed = re.findall(r"(?m)^  ([a-z-]+)", "".join(groups))
    assert len(groups) > 1 and sorted(listed) == sorted(path[0] for path in verbs if len(path) == 1), listed


def test_every_verb_has_valid_examples(spinectl, verbs):
    with check("every verb has examples that fit a terminal and match its arguments"):
        assert len(verbs) > 100, len(verbs)
        for path, verb in verbs.items():
            section = verb.get("discussion", "").partition("Examples:\n")[2]
            assert section, f"{' '.join(path)} has no example"
            assert max(map(len, section.splitlines())) < 80, section
            for example in section.replace("\\\n", "").splitlines():
                check_example(spinectl, verbs, path, example)


def test_put_get_txn_and_del(binaries, clusters):
    ctl = pointed_at(binaries, *clusters.serving().endpoints)
    with check("put and get, as table and JSON"):
        ctl.ok("put", "greeting", "hello world")
        assert "hello world" in ctl.ok("get", "greeting").stdout
        ctl.ok("put", "greeting", "hello again")
        kvs = ctl.json("get", "greeting")["kvs"]
        assert [text(kv) for kv in kvs] == [("greeting", "hello again")], kvs
        assert kvs[0]["version"] == 2 and kvs[0]["mod_revision"] == 3, kvs
        assert kvs[0]["create_revision"] == 2, kvs
    with check("ranges: prefix, limit, order, revision, count"):
        for i in range(5):
            ctl.ok("put", f"many/{i}", f"value {i}")
        answer = ctl.json("get", "many/", "--prefix", "--limit", 2, "--sort-by", "value", "--order", "descend")
        assert [text(kv)[0] for kv in answer["kvs"]] == ["many/4", "many/3"], answer
        assert answer["count"] == 5, answer
        old = ctl.json("get", "greeting", "--rev", 2)["kvs"]
        assert text(old[0])[1] == "hello world", old
    with check("txn takes the branch that its conditions choose"):
        script = 'version("greeting") = "2"\n\nput greeting "by txn"\nget greeting\n\nget greeting\n'
        first, second = (json.loads(ctl.ok("txn", "-o", "json", stdin=script).stdout) for _ in range(2))
        assert first["succeeded"] and not second["succeeded"], (first, second)
        assert text(first["results"][1]["kvs"][0])[1] == "by txn", first
    with check("txn refuses a script that is not UTF-8, and stores no other text"):
        done = subprocess.run(ctl.command("txn"), input=b"\nput name Zo\xeb\n\n\n", capture_output=True, timeout=30)
        assert done.returncode == 1 and b"line 2 is in another encoding" in done.stderr, done
    with check("del says how many"):
        assert ctl.json("del", "many/", "--prefix")["deleted"] == 5
        assert ctl.json("del", "many/", "--prefix")["deleted"] == 0


def test_status_and_members_name_every_node(ctl, cluster):
    """status and members name all three."""
    rows = ctl.json("status")
    assert sorted(row["endpoint"] for row in rows) == sorted(cluster.endpoints), rows
    assert [row["leader"] for row in rows].count(True) == 1, rows
    members = json.dumps(ctl.json("member", "list"))
    assert all(n.name in members and n.client in members for n in cluster.nodes), members


def test_zones_are_shown_and_set(ctl, cluster):
    """zones: who stands where, and what the loss of one would cost."""
    found = ctl.json("zones")
    assert [(row["zone"], row["members"]) for row in found["zones"]] == [
        (n.zone, [n.name]) for n in cluster.nodes], found
    assert (found["in_force"], found["assured"], found["overridden"]) == (0, 2, False), found
    assert "survive the loss of any one zone" in ctl.ok("zones").stdout
    assert ctl.json("zones", "prefer", "z2")["preferred"] == "z2"
    assert ctl.json("zones", "prefer", "--none")["preferred"] == ""
    assert "no write waits for a zone" in ctl.run("zones", "override", code=1).stderr
    for words in (["require", "0"], ["require", "two"], ["prefer"], ["prefer", "z2", "--none"]):
        ctl.run("zones", *words, code=64)


def test_query_and_history(ctl, cluster):
    """query finds by terms, history tells deletions."""
    client = records.Client(cluster.endpoints[0])
    client.write([put(b"q/1", b"one", [(b"family", b"ab")]),
                  put(b"q/2", b"two", [(b"family", b"b")])])
    client.close()
    for terms, wanted in [(["family^=a"], ["q/1"]), (["family>=ab"], ["q/1", "q/2"]),
                          (["family>=ab", "family<b"], ["q/1"]), (["family=a"], [])]:
        found = [text(record)[0] for record in ctl.json("query", *terms)]
        assert found == wanted, (terms, found)
    assert "family=b" in ctl.ok("query", "family=b").stdout
    ctl.run("query", "family", code=64)
    ctl.ok("del", "q/1")
    deletion, put_before = ctl.json("history", "q/1")
    assert deletion["deleted_at"] > put_before["record"]["mod_revision"], deletion
    assert text(put_before["record"]) == ("q/1", "one"), put_before


def test_keyspaces_are_apart(ctl):
    """Keyspaces are apart."""
    ctl.ok("put", "only-here", "1", "--keyspace", "fhir")
    assert ctl.json("get", "only-here")["count"] == 0
    assert ctl.json("get", "only-here", "--keyspace", "fhir")["count"] == 1
    ctl.ok("del", "only-here", "--keyspace", "fhir")
    assert "nowhere" in ctl.run("get", "x", "--keyspace", "nowhere", code=1).stderr


def test_watch_replays_history_as_text_and_json(ctl):
    first = write(ctl, "w/a", "one")
    write(ctl, "x", "outside")
    second = write(ctl, "w/a", "two\nlines")
    third = write(ctl, "w/b", "three")
    deleted = ctl.json("del", "w/", "--prefix")["revision"]
    with check("watch replays a key, a prefix or a range from a revision, and stops at --count"):
        lines = [f"{first}  PUT  w/a  one", f"{second}  PUT  w/a  0x74776f0a6c696e6573", f"{third}  PUT  w/b  three",
                 f"{deleted}  DELETE  w/a", f"{deleted}  DELETE  w/b"]
        assert ctl.ok("watch", "w/", "--prefix", "--rev", first, "--count", 5).stdout.splitlines() == lines
        assert ctl.ok("watch", "w/a", "w/c", "--rev", second, "--count", 3).stdout.splitlines() == lines[1:4]
        assert ctl.ok("watch", "w/b", "--rev", first, "--count", 2, "--prev-kv").stdout.splitlines() == [
            lines[2], f"{lines[4]}  previous  three"]
    with check("watch prints JSON lines"):
        said = ctl.ok("watch", "w/b", "--rev", first, "--count", 2, "--prev-kv", "-o", "json").stdout
        [kv] = ctl.json("get", "w/b", "--rev", third)["kvs"]
        assert [json.loads(line) for line in said.splitlines()] == [
            {"type": "put", "revision": third, "key": kv["key"], "kv": kv},
            {"type": "delete", "revision": deleted, "key": kv["key"], "previous": kv}], said


def test_watch_prints_new_events_until_a_signal(ctl):
    for number in (signal.SIGINT, signal.SIGTERM):
        with check(f"watch prints only new events, each at once, and {number.name} ends it with 0"):
            write(ctl, "live", "old")
            with running(ctl, "watch", "live") as watch:
                processes.wait_until("an event", lambda: write(ctl, "live", "new") and has_output(watch.stdout, 0.2), 60)
                assert next_line(watch.stdout).split()[1:] == ["PUT", "live", "new"]
                watch.send_signal(number)
                assert ending(watch) == (0, "")


def test_closed_pipe_ends_a_watch(ctl):
    first = write(ctl, "x", "idle")
    with check("a closed pipe ends an idle watch with 0"), running(ctl, "watch", "x", "--rev", first) as watch:
        next_line(watch.stdout)
        watch.stdout.close()
        assert ending(watch) == (0, "")


def test_watch_prints_an_event_larger_than_the_pipe(ctl):
    """An event larger than the pipe arrives whole, and a stalled reader does not keep watch alive."""
    large = "0123456789" * 30_000
    revision = json.loads(ctl.ok("put", "large", "-", "-o", "json", stdin=large).stdout)["revision"]
    assert ctl.ok("watch", "large", "--rev", revision, "--count", 1).stdout == f"{revision}  PUT  large  {large}\n"
    for stop in (lambda process: process.send_signal(signal.SIGINT), lambda process: process.stdout.close()):
        with running(ctl, "watch", "large", "--rev", revision) as watch:
            assert has_output(watch.stdout)
            stop(watch)
            assert ending(watch) == (0, "")


def test_watch_reports_a_full_disk(ctl):
    first = write(ctl, "x", "idle")
    with (check("watch reports output that cannot be written"), open("/dev/full", "wb") as full,
          running(ctl, "watch", "x", "--rev", first, stdout=full) as watch):
        code, said = ending(watch)
        assert code == 1 and "cannot write to standard output" in said, (code, said)


def test_watch_refuses_bad_input(ctl, spinectl):
    """watch refuses bad input."""
    for words, wanted in [([], "<key>"), ([""], "KEY is empty"), (["k", "--rev=-1"], "--rev must"),
                          (["k", "--count", 0], "--count must"), (["k", "--count", "many"], "'many'"),
                          (["a", "b", "--prefix"], "give only one of")]:
        assert wanted in ctl.run("watch", *words, code=64).stderr, words
    assert "runs no command" in spinectl.run("watch", "a", "--", "echo", code=64).stderr
    assert "range is empty" in ctl.run("watch", "b", "a", code=1).stderr
    assert "nowhere does not exist" in ctl.run("watch", "k", "--keyspace", "nowhere", code=1).stderr


@pytest.mark.full
def test_watch_and_keep_alive_fail_over(ctl, cluster, binaries):
    """watch and keep-alive continue at another endpoint when theirs is killed."""
    lease = ctl.json("lease", "grant", 15)["id"]
    revision = write(ctl, "moving", "before")
    with (running(ctl, "watch", "moving", "--rev", revision, "--count", 2, "--timeout", 60) as watch,
          running(ctl, "lease", "keep-alive", lease) as keeper):
        assert next_line(watch.stdout).split()[-1] == "before"
        next_line(keeper.stdout)
        cluster.kill([cluster.nodes[0]])
        try:
            cluster.wait_serving(cluster.nodes[1:])
            pointed_at(binaries, *cluster.endpoints[1:]).ok("put", "moving", "after")
            assert next_line(watch.stdout).split()[-1] == "after"
            assert ending(watch) == (0, "")
            while has_output(keeper.stdout, 0):
                next_line(keeper.stdout)
            assert lease in next_line(keeper.stdout)
        finally:
            cluster.start()
            cluster.wait_serving()
    ctl.ok("lease", "revoke", lease)


def test_watch_fails_after_compaction_or_keyspace_deletion(ctl, cluster):
    """watch fails when its revision is compacted or its keyspace is deleted."""
    ctl.ok("keyspace", "create", "brief")
    brief = ["--keyspace", "brief"]
    old, _, new = (write(ctl, "k", value, *brief) for value in "abc")
    client = etcd.Client(cluster.endpoints[0], keyspace="brief")
    client.call("Compact", {"revision": new, "physical": 1}, timeout=60)
    client.close()
    said = ctl.run("watch", "k", "--rev", old, *brief, code=1).stderr
    assert f"cannot watch from revision {old}" in said and "compacted" in said, said
    with running(ctl, "watch", "k", "--rev", new, *brief) as watch:
        next_line(watch.stdout)
        ctl.ok("keyspace", "delete", "brief", "--confirm", "brief")
        code, said = ending(watch)
        assert code == 1 and "brief does not exist" in said, (code, said)


def test_watch_follows_a_shard_split(ctl):
    """In a sharded keyspace watch follows a split; it refuses several shards, and there are no leases."""
    ctl.ok("keyspace", "create", "split", "--sharded")
    split = ["--keyspace", "split"]
    write(ctl, "a", "low", *split)
    with running(ctl, "watch", "z", "--rev", write(ctl, "z", "before", *split), "--timeout", 60, *split) as watch:
        assert next_line(watch.stdout).split()[-1] == "before"
        ctl.ok("shard", "split", "split", "--at", "m")
        write(ctl, "z", "after", *split)
        assert next_line(watch.stdout).split()[-1] == "after"
    refusal = ctl.run("watch", "", "--prefix", *split, code=1).stderr
    assert "several shards" in refusal and "use a feed by position" in refusal, refusal
    assert "shards" in ctl.run("lease", "grant", 60, *split, code=1).stderr


def test_lease_is_granted_listed_and_revoked(ctl):
    """A lease is granted, listed, shown with its keys, and revoked with them."""
    lease = re.fullmatch(r"lease ([0-9a-f]{16}) granted with TTL\(600s\)\n", ctl.ok("lease", "grant", 600).stdout)[1]
    ctl.ok("put", "leased/a", "old")
    assert text(ctl.json("put", "leased/a", "1", "--lease", lease, "--prev-kv")["previous"])[1] == "old"
    ctl.ok("put", "leased/b", "2", "--lease", lease.upper())
    assert ctl.json("get", "leased/a")["kvs"][0]["lease"] == int(lease, 16)
    assert {"id": lease} in ctl.json("lease", "list") and lease in ctl.ok("lease", "list").stdout.splitlines()
    status = ctl.json("lease", "timetolive", lease)
    assert 0 < status.pop("ttl") <= 600 and status == {"id": lease, "granted_ttl": 600}, status
    keys = ctl.json("lease", "ttl", lease, "--keys")["keys"]
    assert sorted(map(base64.b64decode, keys)) == [b"leased/a", b"leased/b"], keys
    assert sorted(ctl.ok("lease", "timetolive", lease, "--keys").stdout.splitlines()[1:]) == ["leased/a", "leased/b"]
    assert ctl.json("lease", "keep-alive", lease, "--once") == {"id": lease, "ttl": 600}
    assert "not found in keyspace fhir" in ctl.run("lease", "revoke", lease, "--keyspace", "fhir", code=1).stderr
    assert ctl.json("lease", "revoke", lease) == {"revoked": lease}
    assert ctl.json("get", "leased/", "--prefix")["count"] == 0
    assert {"id": lease} not in ctl.json("lease", "list")


def test_lease_ids_of_other_clients_are_usable(ctl, cluster):
    """Small and negative IDs that another client chose can be used as they are listed."""
    client = etcd.Client(cluster.endpoints[0])
    for number, lease in [(0x2A, "000000000000002a"), (-2, "fffffffffffffffe")]:
        client.call("LeaseGrant", {"TTL": 600, "ID": number}, timeout=60)
        assert {"id": lease} in ctl.json("lease", "list")
        ctl.ok("lease", "revoke", lease.lstrip("0"))
    client.close()


@pytest.mark.full
def test_keep_alive_holds_a_lease_until_sigint(ctl):
    """keep-alive holds a lease beyond its TTL; after SIGINT the lease expires."""
    lease = ctl.json("lease", "grant", 6)["id"]
    with running(ctl, "lease", "keep-alive", lease, "-o", "json") as keeper:
        ctl.ok("put", "kept", "1", "--lease", lease)
        # Five renewals, a third of the TTL apart, span more than the TTL.
        for _ in range(5):
            assert json.loads(next_line(keeper.stdout)) == {"id": lease, "ttl": 6}
        assert exists(ctl, "kept")
        keeper.send_signal(signal.SIGINT)
        assert ending(keeper) == (0, "")
    processes.wait_until("the expiry", lambda: not exists(ctl, "kept"), 60, pause=0.5)


def test_keep_alive_fails_when_the_lease_is_revoked(ctl):
    """keep-alive fails when the lease is revoked."""
    lease = ctl.json("lease", "grant", 6)["id"]
    with running(ctl, "lease", "keep-alive", lease) as keeper:
        next_line(keeper.stdout)
        ctl.ok("lease", "revoke", lease)
        code, said = ending(keeper)
        assert code == 1 and f"lease {lease} not found" in said, (code, said)


def test_lease_refuses_bad_input(ctl):
    """lease and put --lease refuse bad input and unknown leases."""
    for words in (["lease", "revoke"], ["lease", "timetolive"], ["lease", "keep-alive"], ["put", "unleased", "1", "--lease"]):
        for bad in ("xyz", "0", "1" * 17):
            assert f"The value '{bad}' is invalid" in ctl.run(*words, bad, code=64).stderr, (words, bad)
        assert "not found" in ctl.run(*words, "abc", code=1).stderr, words
    assert not exists(ctl, "unleased")
    assert "at least 1" in ctl.run("lease", "grant", 0, code=64).stderr
    assert "'1m'" in ctl.run("lease", "grant", "1m", code=64).stderr
    assert "too large" in ctl.run("lease", "grant", 2 ** 62, code=1).stderr


def test_retention_and_holds_are_set_and_ended(ctl):
    """Retention and holds are set, told and ended."""
    first = ctl.json("put", "held", "1")["revision"]
    ctl.ok("put", "held", "2")
    assert ctl.json("retention")["keeps"] == "uncompacted"
    ctl.ok("retention", "set", "--revisions", 1)
    ctl.ok("retention", "set", "--age", "90m")
    [hold] = ctl.json("retention", "hold", "set", "archive", "--for", "36h", "--rev", first + 1)
    assert (hold["name"], hold["revision"]) == ("archive", first + 1), hold
    status = ctl.json("retention", "show")
    assert status["keeps"] == "age 90m" and status["holds"] == [hold], status
    assert status["history_floor"] == first, status
    assert "archive" in ctl.ok("retention", "hold", "list").stdout
    ctl.ok("retention", "hold", "release", "archive")
    assert "no such hold" in ctl.run("retention", "hold", "release", "archive", code=1).stderr
    ctl.ok("retention", "set", "--uncompacted")
    ctl.run("retention", "set", "--all", "--uncompacted", code=64)
    ctl.run("retention", "set", "--age", "soon", code=64)


def test_shortening_clinical_history_needs_a_flag(ctl):
    """Clinical history is not shortened by mistake."""
    words = ["--keyspace", "fhir", "retention", "set", "--age", "3650d"]
    assert "--erase-history" in ctl.run(*words, code=1).stderr
    assert ctl.json("--keyspace", "fhir", "retention")["keeps"] == "all"
    ctl.ok(*words, "--erase-history")
    assert ctl.json("--keyspace", "fhir", "retention")["keeps"] == "age 3650d"
    ctl.ok("--keyspace", "fhir", "retention", "set", "--all")


def test_endpoints_fail_over(binaries, cluster):
    """Endpoints fail over."""
    dead = f"127.0.0.1:{free_base_port(1)}"
    failing_over = pointed_at(binaries, dead, *cluster.endpoints)
    failing_over.ok("put", "failover", "1")
    assert failing_over.json("get", "failover")["count"] == 1


def test_unreachable_endpoint_is_one_line(binaries):
    """Nobody there: one line and 1."""
    dead = f"127.0.0.1:{free_base_port(1)}"
    result = pointed_at(binaries, dead).run("get", "x", "--timeout", 2, code=1)
    said = result.stderr + result.stdout
    assert len(said.strip().splitlines()) == 1 and dead in said, said


def test_shared_options_may_precede_the_verb(spinectl, cluster):
    """Shared options may stand before the verb."""
    said = spinectl.run("--endpoints", ",".join(cluster.endpoints), "-o", "json", "get", "nothing-here")
    assert said.returncode == 0 and json.loads(said.stdout)["count"] == 0, said


def test_wrong_command_line_exits_with_64(ctl, spinectl):
    """A wrong command line: 64."""
    ctl.run("get", "x", "--no-such-flag", code=64)
    spinectl.run("fly", code=64)
    ctl.run("get", "", code=64)


def test_status_names_the_node_that_is_down(ctl, cluster):
    """status says which node is down, with 1."""
    cluster.kill([cluster.nodes[1]])
    said = ctl.run("status")
    assert said.returncode == 1 and "unreachable" in said.stdout, said
    ctl.ok("put", "two-of-three", "1")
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


@pytest.mark.full
def test_recovery_point_is_verified_and_restored(spinectl, clusters, binaries, folder):
    point = folder / "point"
    cluster = clusters.serving()
    ctl = pointed_at(binaries, *cluster.endpoints)
    client = cluster.connect()
    client.write([put(b"q/1", b"one", [(b"family", b"ab")])])
    ctl.ok("put", "gone", "1", "--keyspace", "fhir")
    ctl.ok("del", "gone", "--keyspace", "fhir")
    for i in range(300):
        client.put(b"bulk/%d" % (i % 200), b"x" * (i * 7))
    client.delete(b"bulk/1")
    with check("a recovery point taken under writes is a cut, and verifies"):
        stop = threading.Event()
        writer = threading.Thread(target=writing, args=(cluster.endpoints[1], stop), daemon=True)
        writer.start()
        processes.wait_until("a first write", lambda: client.get(b"cut/a", timeout=60)["count"], 60)
        ctl.ok("backup", "create", point)
        stop.set()
        writer.join(20)
        spinectl.ok("backup", "verify", point)
    with check("create refuses a directory that holds something"):
        ctl.run("backup", "create", point, code=1)
    with check("verify names a changed, a missing and an added file"):
        files = sorted(path for path in point.rglob("*") if path.is_file())
        for i, harm in enumerate((flip, cut, Path.unlink, add)):
            for file in files:
                copy = folder / f"harmed-{i}-{file.name}"
                shutil.copytree(point, copy)
                harmed = harm(copy / file.relative_to(point)) or copy / file.relative_to(point)
                result = spinectl.run("backup", "verify", copy, code=1)
                said = result.stderr + result.stdout
                assert harmed.name in said, f"{harm.__name__} {harmed.name}: {said}"
                shutil.rmtree(copy)
    with check("restore into the cluster that holds data is refused"):
        ctl.run("backup", "restore", point, code=1)
    second = clusters.serving()
    target = pointed_at(binaries, *second.endpoints)
    with check("restore of a harmed point is refused, and the cluster stays empty"):
        copy = folder / "harmed"
        shutil.copytree(point, copy)
        flip(max(copy.rglob("*"), key=lambda path: path.stat().st_size if path.is_file() else 0))
        target.run("backup", "restore", copy, code=1)
        assert target.json("get", "", "--prefix")["count"] == 0
    with check("restore into an empty cluster keeps the cut and every older revision"):
        revision = target.json("backup", "restore", point)[0]["revision"]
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
    with check("a second restore is refused; the cluster has an identity of its own"):
        target.run("backup", "restore", point, code=1)
        ids = {etcd.Client(c.endpoints[0]).status()["header"]["cluster_id"]
               for c in (cluster, second)}
        assert len(ids) == 2, ids
    with check("what was restored survives kill -9 of all nodes"):
        second.kill()
        second.start()
        second.wait_serving()
        assert target.json("get", "bulk/", "--prefix")["count"] == 199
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
