"""`Cluster/run up` and `down`, and how spined refuses what it cannot do."""

import hashlib
import json
import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from Harness import ROOT
from Harness.checks import check
from lib import etcd, processes
from lib.cluster import free_base_port, http_get
from lib.secured import SecuredCluster

KEYS = ["name", "zone", "client", "peer", "fhir", "metrics", "pid"]


def command(verb, *words, code=0):
    """Runs up.py as Cluster/run does, once it has built; returns what it printed."""
    result = subprocess.run(
        [sys.executable, ROOT / "Cluster" / "up.py", verb, *map(str, words)],
        capture_output=True, text=True, timeout=150, stdin=subprocess.DEVNULL)
    assert result.returncode == code, f"{verb} {words}: {result}"
    return (result.stdout + result.stderr).strip()


def rows(folder):
    return json.loads((folder / "endpoints.json").read_text())


@pytest.fixture
def directory(folder):
    """For `up`, whose servers outlive the test unless `down` stops them."""
    path = folder / "with space"
    yield path
    command("down", "--dir", path, "--delete")


def test_flags_reach_the_nodes(binaries, directory):
    words = ["--bin", binaries, "--dir", directory, "--nodes", 1, "--base-port", free_base_port(1), "--", "--eps-base", "fhir-eps"]
    command("up", *words)
    assert b"\0--eps-base\0fhir-eps\0" in Path(f"/proc/{rows(directory)[0]['pid']}/cmdline").read_bytes()
    assert "cannot get new flags" in command("up", *words, code=1)


def test_up_and_down(binaries, directory):
    port = free_base_port(3)
    with check("up starts three zones and says where they are"):
        said = command("up", "--bin", binaries, "--dir", directory, "--base-port", port)
        found = rows(directory)
        assert "This is a sandbox" in said and b"spine_sandbox 1" in http_get(found[0]["metrics"], 5)
        assert [list(row) for row in found] == [KEYS] * 3, found
        assert [row["zone"] for row in found] == ["z1", "z2", "z3"], found
        for row in found:
            assert all(str(row[key]) in said for key in KEYS), said
            assert json.loads(http_get(f"{row['client']}/health", 5)) == {"health": "true"}
            assert http_get(f"{row['fhir']}/metadata", 5) and http_get(row["metrics"], 5)
            node = directory / row["name"]
            assert int((node / "pid").read_text()) == row["pid"] and (node / "log").exists()
            assert any((node / "data").iterdir())
        client = etcd.Client(f"127.0.0.1:{port}")
        client.put(b"kept", b"yes")
        client.close()
    with check("up again starts only the node that was killed"):
        before = {row["name"]: row["pid"] for row in rows(directory)}
        os.kill(before["n2"], signal.SIGKILL)
        processes.wait_until("end", lambda: not processes.is_running(
            before["n2"], directory / "n2" / "data"), 10)
        said = command("up", "--bin", binaries, "--dir", directory)
        after = {row["name"]: row["pid"] for row in rows(directory)}
        assert "Starting n2\n" in said and after["n2"] != before["n2"], (said, before, after)
        assert all(after[name] == before[name] for name in ("n1", "n3")), (before, after)
    with check("up refuses other --nodes or --base-port for a directory in use"):
        for words in (["--nodes", 5], ["--base-port", port + 1], ["--secure"]):
            said = command("up", "--bin", binaries, "--dir", directory, *words, code=1)
            assert len(said.splitlines()) == 1 and words[0] in said, said
    with check("a port in use is named in one line"):
        said = command("up", "--bin", binaries, "--dir", directory.with_name("other"), "--base-port",
                       port, code=1)
        assert len(said.splitlines()) == 1 and f"port {port} " in said, said
    with check("down stops every node and leaves the data"):
        pids = [row["pid"] for row in rows(directory)]
        said = command("down", "--dir", directory)
        assert "Stopped n1, n2, n3" in said and "Killed" not in said, said
        assert not any(processes.command_line(pid) for pid in pids)
        assert all(row["pid"] is None for row in rows(directory))
        assert any((directory / "n1" / "data").iterdir())
    with check("down does not touch a process that has got the number of a node"):
        other = subprocess.Popen(["sleep", "60"])
        (directory / "n1" / "pid").write_text(f"{other.pid}\n")
        command("down", "--dir", directory)
        assert other.poll() is None
        other.kill()
        other.wait()
    with check("up after down serves what was written"):
        command("up", "--bin", binaries, "--dir", directory)
        client = etcd.Client(f"127.0.0.1:{port + 20}")
        assert client.get(b"kept")["kvs"][0]["value"] == b"yes"
        client.close()
    with check("down --delete removes the data, and is content with nothing"):
        command("down", "--dir", directory, "--delete")
        assert not directory.exists()
        assert "nothing to stop" in command("down", "--dir", directory)


@pytest.mark.full
def test_up_secure(binaries, directory):
    port = free_base_port(3)

    def shell(line):
        # A proxy in the environment is not for loopback.
        return subprocess.run(["bash", "-o", "pipefail", "-c", line], capture_output=True, text=True, timeout=60,
                              stdin=subprocess.DEVNULL, env=os.environ | {"no_proxy": "127.0.0.1"})

    def run_examples(said):
        lines = said.splitlines()
        examples = [lines[i + 1] for i, line in enumerate(lines) if line.startswith("# ")]
        assert len(examples) == 5, said
        for line, expected in zip(examples, ("OK", "hello", "aGVsbG8=", "searchset", "service")):
            result = shell(line)
            assert result.returncode == 0 and expected in result.stdout, result

    cluster = SecuredCluster(directory, binaries, base_port=port)
    with check("up --secure prints commands that work, and no secret"):
        said = command("up", "--bin", binaries, "--dir", directory, "--base-port", port, "--secure")
        run_examples(said)
        private = [*cluster.secrets.glob("*.password"), cluster.encryption_key]
        logs = said + "".join((node.folder / "log").read_text() for node in cluster.nodes)
        assert len(private) == 6 and not any(file.read_text().strip() in logs for file in private)
        for file in (*private, *cluster.secrets.glob("*.credentials"), *directory.rglob("*key.pem")):
            assert file.stat().st_mode & 0o777 == 0o600, file
    with check("up --secure turns everything on"):
        root, node = cluster.ctl("root"), cluster.nodes[1]
        assert "401" in shell(f"curl -s -w '%{{http_code}}' --cacert '{directory}/tls/ca.pem' {node.fhir}/Patient").stdout[-3:]
        assert "approval" in root.fails("auth", "disable", *cluster.connection)
        audit = root.json("audit", "status", *cluster.connection)
        assert audit["reads"] == audit["writes"] == ["default", "fhir"], audit
        assert root.json("auth", "limit", *cluster.connection)[0]["rate"] > 0
        assert b"spine_encryption_enabled 1" in cluster.get(f"{node.client}/metrics", 5)
        assert "spine-peer://" in shell(f"openssl x509 -noout -text -in '{directory}/tls/peer-n2.pem'").stdout
        assert b"--sandbox" not in Path(f"/proc/{(node.folder / 'pid').read_text().strip()}/cmdline").read_bytes()
    with check("the user recovery has the runbook's rights"):
        team = cluster.ctl("recovery")
        for words in (["put", "greeting", "hello"], ["get", "Patient/1", "--keyspace", "fhir"], ["audit", "search", "--record", "greeting"]):
            team.ok(*words, *cluster.connection)
    with check("the printed key approves a request"):
        change = ["audit", "set", "writes", *cluster.connection]
        request = root.fails(*change).split("--signing-key FILE ")[1].split()[0]
        assert f"--signing-key {cluster.approver_key}" in said
        approval = root.ok("approval", "sign", "--signing-key", cluster.approver_key, request).stdout.strip()
        root.ok("approval", "submit", approval, *cluster.connection)
        root.ok(*change)
    with check("a secured cluster comes back as it was, with or without --secure"):
        for words in (["--secure"], []):
            command("down", "--dir", directory)
            run_examples(command("up", "--bin", binaries, "--dir", directory, *words))
        assert root.json("audit", "status", *cluster.connection)["reads"] == ["fhir"]
    with check("down --delete removes the secrets"):
        command("down", "--dir", directory, "--delete")
        assert not directory.exists()


@pytest.mark.parametrize("words", [["fly"], [], ["up", "--nodez", "3"], ["down", "--force"], ["test", "x"],
                                   ["demo", "--data"], ["up", "--dir"]], ids=" ".join)
def test_wrong_command_line_prints_the_usage(words):
    """Cluster/run refuses unknown verbs and options with a line and the usage."""
    result = subprocess.run(["bash", ROOT / "Cluster" / "run", *words],
                            capture_output=True, text=True, timeout=30,
                            stdin=subprocess.DEVNULL)
    lines = result.stderr.splitlines()
    assert result.returncode == 2 and lines[1].startswith("usage:"), (words, result)
    assert lines[0].startswith("Cluster/run: "), lines


def refusal(words, mention):
    """spined has to end by itself with a code above 0 and a line that mentions something."""
    result = subprocess.run([str(word) for word in words], capture_output=True, text=True,
                            timeout=30, stdin=subprocess.DEVNULL)
    lines = [line for line in result.stderr.splitlines() if mention in line]
    assert result.returncode > 0 and lines, result
    assert len(result.stderr.splitlines()) <= 4, f"more than one clear line: {result.stderr}"


def contents(folder):
    return {str(path.relative_to(folder)): hashlib.sha256(path.read_bytes()).digest()
            for path in sorted(folder.rglob("*")) if path.is_file()}


def test_spined_refuses_bad_starts(clusters):
    cluster = clusters.new(nodes=1)
    node = cluster.nodes[0]
    with check("spined serves alone"):
        cluster.start()
        cluster.wait_serving()
        client = etcd.Client(node.endpoint)
        client.put(b"kept", b"yes")
    with check("an unknown flag is named"):
        refusal([*cluster.command(node), "--no-such-flag", "1"], "--no-such-flag")
    with check("a second spined on the same directory or port is refused"):
        refusal(cluster.command(node), "")
        assert client.get(b"kept")["count"] == 1
        client.close()
    with check("SIGTERM ends spined with 0"):
        node.process.send_signal(signal.SIGTERM)
        assert node.process.wait(20) == 0
    with check("a port in use is named"), socket.socket() as holder:
        # The node that stopped a moment ago may have left connections in TIME_WAIT.
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", node.client_port))
        holder.listen()
        refusal(cluster.command(node), str(node.client_port))
    with check("a data directory of another member is refused and left as it was"):
        before = contents(node.data)
        words = [str(word).replace("n1=", "n9=") for word in cluster.command(node)]
        words[words.index("--name") + 1] = "n9"
        refusal(words, str(node.data))
        assert contents(node.data) == before
    with check("a node with data ignores the flags about its beginning, as etcd's do"):
        cluster.token = f"not-{cluster.token}"
        cluster.serve()
        client = etcd.Client(node.endpoint)
        assert client.get(b"kept")["kvs"][0]["value"] == b"yes"
        client.close()
        cluster.stop()
        cluster.token = cluster.token.removeprefix("not-")
    with check("a member that --initial-cluster does not name is refused"):
        words = [str(word) for word in cluster.command(node)]
        words[words.index("--name") + 1] = "stranger"
        refusal(words, "stranger")
    with check("a URL that is none is refused"):
        words = [str(word) for word in cluster.command(node)]
        words[words.index("--listen-client-urls") + 1] = "nonsense"
        refusal(words, "--listen-client-urls")
    with check("after all refusals it starts on its own data"):
        cluster.start()
        cluster.wait_serving()
        client = etcd.Client(node.endpoint)
        assert client.get(b"kept")["kvs"][0]["value"] == b"yes"
        client.close()
        cluster.stop()
