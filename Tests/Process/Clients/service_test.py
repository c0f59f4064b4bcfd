"""spined under a service manager: sd_notify, SIGHUP and JSON logs (docs/operations/install.md)."""

import json
import os
import signal
import socket
from datetime import UTC, datetime

import pytest
from Clients.daemon_support import (
    NEVER,
    addresses,
    as_flags,
    curl,
    environment,
    refusal,
    run,
    serving,
    wait_for_line,
)
from Harness.checks import check
from lib import processes
from lib.cluster import SERVING_SECONDS


class Manager:
    """The socket that systemd would name in NOTIFY_SOCKET."""

    def __init__(self, name):
        self.name = str(name)
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind("\0" + self.name[1:] if self.name.startswith("@") else self.name)
        self.socket.settimeout(SERVING_SECONDS)

    def until(self, field):
        """The reports up to the first that has this field."""
        reports = []
        while not reports or field not in reports[-1]:
            reports.append(dict(line.split("=", 1) for line in self.socket.recv(4096).decode().splitlines()))
        return reports

    def wrap(self, _node):
        return ["env", f"NOTIFY_SOCKET={self.name}"]


@pytest.mark.parametrize("kind", ["a path", "an abstract name"])
def test_first_member_is_ready_without_a_quorum(clusters, folder, kind):
    name = folder / "notify" if kind == "a path" else f"@spine-test-{os.getpid()}"
    with check(f"the first member of three is ready without a quorum, and reports its stop to {kind}"):
        manager = Manager(name)
        cluster = clusters.new(wrap=manager.wrap)
        first = cluster.nodes[0]
        cluster.start([first])
        assert "Waiting for a majority" in manager.until("READY")[-1]["STATUS"]
        cluster.wrap = lambda _: []
        cluster.start(cluster.nodes[1:])
        ready = manager.until("READY")[-1]
        assert ready["READY"] == "1" and "(n1)" in ready["STATUS"], ready
        assert "etcdserver" in curl(f"{first.client}/version")
        first.process.terminate()
        assert manager.until("STOPPING") == [{"STOPPING": "1", "STATUS": "Stopping"}]
        assert first.process.wait(60) == 0


@pytest.mark.full
def test_joining_member_extends_its_timeout(binaries, folder):
    manager, first, second = Manager(folder / "notify"), addresses(), addresses()
    spinectl = [binaries / "spinectl", "member"]
    endpoint = ["--endpoints", first["listen-client-urls"]]
    with (check("a joining member extends its timeout until it has caught up, and reports its removal"),
          serving([binaries / "spined", "--name=a", f"--data-dir={folder / 'a'}", *as_flags(first)], folder / "a.log")):
        joiner = processes.start_owned(
            [binaries / "spined", "--name=b", f"--data-dir={folder / 'b'}", *as_flags(second),
             f"--initial-cluster=a={first['listen-peer-urls']},b={second['listen-peer-urls']}",
             "--initial-cluster-state=existing"], folder / "b.log", env=environment(NOTIFY_SOCKET=manager.name))
        # It is not a member yet, so it has to wait, and to ask for more time repeatedly.
        reports = manager.until("EXTEND_TIMEOUT_USEC") + manager.until("EXTEND_TIMEOUT_USEC")
        run(*spinectl, "add", "b", "--learner", "--peer-urls", second["listen-peer-urls"], *endpoint)
        *reports, ready = reports + manager.until("READY")
        assert all(int(report["EXTEND_TIMEOUT_USEC"]) >= 10**7 for report in reports), reports
        assert reports[-1]["STATUS"] == "Catching up with the cluster" and "Serving" in ready["STATUS"], reports
        listed = run("etcdctl", *endpoint, "member", "list")
        member = next(line.split(",")[0] for line in listed.splitlines() if second["listen-peer-urls"] in line)
        run(*spinectl, "remove", member, *endpoint)
        assert "removed from the cluster" in manager.until("STOPPING")[-1]["STATUS"]
        assert joiner.wait(60) == 0


@pytest.mark.full
def test_restored_member_does_not_hold_up_its_start(binaries, clusters, folder):
    """The first member of a restored cluster does not hold up its start while it waits for the others."""
    manager, source = Manager(folder / "notify"), addresses()
    with serving([binaries / "spined", f"--data-dir={folder / 'source'}", *as_flags(source)], folder / "log"):
        endpoint = ["--endpoints", source["listen-client-urls"]]
        run(binaries / "spinectl", "put", *endpoint, "k", "v")
        run(binaries / "spinectl", "backup", "create", *endpoint, folder / "backup")
    cluster = clusters.new(wrap=manager.wrap)
    cluster.nodes[0].folder.mkdir(parents=True)
    run(binaries / "spinectl", "backup", "restore", folder / "backup", "--data-dir", cluster.nodes[0].data)
    cluster.start(cluster.nodes[:1])
    assert "Waiting for a majority" in manager.until("READY")[-1]["STATUS"]


def entries(text):
    parsed = [json.loads(line) for line in text.split("\n")[:-1]]
    for entry in parsed:
        assert set(entry) == {"time", "level", "message", "source", "fields"}, entry
        assert abs((datetime.now(UTC) - datetime.fromisoformat(entry["time"])).total_seconds()) < 1500, entry
    assert parsed
    return parsed


def test_json_logs(binaries, folder):
    """JSON logs have one object per line, warnings about flags and the service manager included."""
    urls, log, name = addresses(), folder / "log", 'Zoë "1"\\'
    command = [binaries / "spined", f"--data-dir={folder / 'data'}", f"--name={name}", *as_flags(urls)]
    with serving([*command, "--log-format=json", "--max-wals=1"], log, NOTIFY_SOCKET=str(folder / "absent")):
        pass
    logged = entries(log.read_text())
    assert logged[0]["level"] == "warning" and "--max-wals has no effect" in logged[0]["message"], logged[0]
    assert [entry["fields"]["name"] for entry in logged if entry["message"] == "serving"] == [name]
    assert [entry["level"] for entry in logged if "cannot notify" in entry["message"]] == ["warning"]


def test_start_errors_are_json(binaries, folder):
    """Errors at the start are JSON too, wherever the format is given."""
    file = folder / "spined.yaml"
    file.write_text("zome: z\nlog-format: json\n")
    for words, variables, reason in (
            (["--log-format=json", NEVER + "\n"], {}, "neither\n must be"),
            (["--logger", "zap", "--no-such-flag"], {}, "--no-such-flag"),
            (["--auto-tls"], {"ETCD_LOG_FORMAT": "json"}, "--auto-tls"),
            (["--logger=zap", "--log-level=loud"], {}, '"loud" must be'),
            ([f"--config-file={file}"], {}, "did you mean zone?")):
        first = entries(refusal(binaries, *words, **variables))[0]
        assert first["level"] == "error" and reason in first["message"], first
    assert refusal(binaries, "--logger=zap", "--log-format=text", NEVER).startswith("spined: ")
    # etcd and release 0.1.0 start with a level in capitals.
    assert "neither must be" in refusal(binaries, "--log-level=INFO", NEVER)
    assert "must be text or json" in refusal(binaries, "--log-format=xml")


def test_log_level(binaries, folder):
    """--log-level leaves out lower levels."""
    log = folder / "log"
    command = [binaries / "spined", f"--data-dir={folder / 'data'}", *as_flags(addresses())]
    manager = Manager(folder / "notify")
    server = processes.start_owned([*command, "--log-level=warn"], log, env=environment(NOTIFY_SOCKET=manager.name))
    manager.until("READY")
    assert processes.end(server) and " info " not in log.read_text(), log.read_text()


@pytest.mark.parametrize("kind", ["without", "with"])
def test_sighup_does_not_end_it(binaries, folder, kind):
    key, log = folder / "key", folder / "log"
    key.write_text("1" * 64)
    key.chmod(0o600)
    flags = [f"--encryption-key-file={key}"] if kind == "with" else []
    urls = addresses()
    command = [binaries / "spined", f"--data-dir={folder / kind}", *as_flags(urls), *flags]
    with check(f"SIGHUP does not end it, {kind} encryption"), serving(command, log) as server:
        key.write_text(("2" if flags else "1") * 64)
        server.send_signal(signal.SIGHUP)
        run(binaries / "spinectl", "put", "--endpoints", urls["listen-client-urls"], "k", "v")
        if flags:
            wait_for_line(server, log, "rotat")
