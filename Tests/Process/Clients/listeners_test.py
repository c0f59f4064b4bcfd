"""Where spined listens: with no flags, on several URLs, and on Unix sockets (docs/reference/flags.md)."""

import os
import socket
import stat
import subprocess

import pytest
from Clients.daemon_support import addresses, as_flags, curl, refusal, run, serving, wait_for_line
from Harness.checks import check
from lib.cluster import HOST, free_base_port

PATIENT = ["--json", '{"resourceType": "Patient", "name": [{"family": "Socket"}]}']
HOSTS_FILES = {"only IPv4": "127.0.0.1 localhost\n", "IPv6 first": "::1 localhost\n127.0.0.1 localhost\n"}


@pytest.mark.parametrize(("name", "text", "step", "hosts"), [
    *(pytest.param(f"localhost has {name}", text, "true", ["127.0.0.1", "[::1]"], id=name) for name, text in HOSTS_FILES.items()),
    pytest.param("IPv6 is off", HOSTS_FILES["IPv6 first"], "echo 1 >/proc/sys/net/ipv6/conf/lo/disable_ipv6", ["127.0.0.1"],
                 id="no IPv6"),
])
def test_defaults_are_loopback_only(binaries, folder, name, text, step, hosts):
    """In a network namespace, because the ports are fixed, and with an /etc/hosts of its own."""
    if subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True, check=False).returncode:
        pytest.skip("needs permission to create namespaces: run it as root")
    (folder / "hosts").write_text(text)
    script = f'ip link set lo up && {step} && cd "$1" && mount --bind hosts /etc/hosts && exec "$2"'
    command = ["unshare", "--net", "--mount", "sh", "-c", script, "sh", folder, binaries / "spined"]
    with (check(f"without flags it serves records and FHIR on loopback only, when {name}"),
          serving(command, folder / "log") as server):
        inside = ["nsenter", "--net", "--mount", "--target", server.pid]
        bound = {line.split()[3] for line in run(*inside, "ss", "-Hltn").splitlines()}
        assert bound == {f"{host}:{port}" for host in hosts for port in (2379, 2380, 8080)}, bound
        run(*inside, binaries / "spinectl", "put", "k", name)
        for host in [*hosts, "localhost"]:
            assert name in run(*inside, "etcdctl", f"--endpoints={host}:2379", "get", "k")
            created = run(*inside, "curl", "-sSf", "--noproxy", "*", f"http://{host}:8080/fhir/Patient", *PATIENT)
            assert "Socket" in created, created


def test_fhir_commands_ask_the_default_endpoint(binaries, folder):
    """In a network namespace, because the ports are fixed."""
    if subprocess.run(["unshare", "--net", "true"], capture_output=True, check=False).returncode:
        pytest.skip("needs permission to create namespaces: run it as root")
    spined = [binaries / "spined", "--data-dir", folder / "first", f"--listen-fhir-urls=http://{HOST}:2381"]
    with serving(["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh", *spined], folder / "first.log") as first:
        inside = ["nsenter", "--net", "--target", str(first.pid)]

        def imported(name, *prefix):
            (folder / "p.json").write_text(f'{{"resourceType": "Patient", "id": "{name}"}}')
            return subprocess.run([*prefix, binaries / "spinectl", "fhir", "import", folder / "p.json"], capture_output=True, text=True,
                                  timeout=90, check=False, env={"PATH": os.environ["PATH"], "SPINE_CONFIG": str(folder / "none.yaml")})

        def keys(port):
            return run(*inside, binaries / "spinectl", "get", "Patient/", "--prefix", "--keyspace=fhir", f"--endpoints={HOST}:{port}")

        second = [binaries / "spined", "--data-dir", folder / "second", f"--listen-client-urls=http://{HOST}:3379",
                  f"--listen-peer-urls=http://{HOST}:3380"]
        with check("the member at port 2379 is used, even if another listens at port 8080"), serving([*inside, *second], folder / "second.log"):
            assert imported("bob", *inside).returncode == 0
            assert "Patient/bob" in keys(2379) and "Patient/bob" not in keys(3379)
    with check("without it, the error names that port"):
        result = imported("cy", "unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh")
        assert result.returncode == 1 and "localhost:2379" in result.stderr and "cannot find the FHIR port" in result.stderr, result


def test_each_listener_takes_several_urls(binaries, folder):
    base = free_base_port(4)
    client, peer, metrics, fhir = ([f"http://{HOST}:{base + 10 * i + k}" for k in range(2)] for i in range(4))
    other = addresses()
    members = f"--initial-cluster=a={peer[0]},a={peer[1]},b={other['listen-peer-urls']}"
    (folder / "a.yaml").write_text(f"listen-client-urls: {client}\nlisten-peer-urls: {peer}\n")
    first = [binaries / "spined", "--name=a", f"--data-dir={folder / 'a'}", f"--config-file={folder / 'a.yaml'}",
             members, f"--listen-metrics-urls={','.join(metrics)}", f"--listen-fhir-urls={','.join(fhir)}"]
    second = [binaries / "spined", "--name=b", f"--data-dir={folder / 'b'}", members, *as_flags(other)]
    with (check("each listener takes several URLs, as a list or separated by commas"),
          serving(first, folder / "a.log", until="once a majority") as server, serving(second, folder / "b.log")):
        wait_for_line(server, folder / "a.log", "serving")
        run(binaries / "spinectl", "put", "--timeout=60", "--endpoints", other["listen-client-urls"], "k", "shared")
        for i in range(2):
            assert "shared" in run(binaries / "spinectl", "get", "--endpoints", client[i], "k")
            assert "etcd_server_has_leader" in curl(f"{metrics[i]}/metrics")
            assert "CapabilityStatement" in curl(f"{fhir[i]}/fhir/metadata")
            socket.create_connection((HOST, base + 10 + i), 30).close()
        series = [line.rsplit(" ", 1)[0] for line in curl(f"{metrics[0]}/metrics").splitlines() if line[:1] != "#"]
        assert len(series) == len(set(series)), sorted(name for name in series if series.count(name) > 1)


def test_unix_sockets(binaries, folder):
    client, metrics, fhir = paths = [folder / f"{name}.sock" for name in ("client", "metrics", "fhir")]
    settings = {**addresses(), "data-dir": folder / "data", "listen-metrics-urls": f"unix://{metrics}",
                "listen-client-urls": f"unix://{client},unix://localhost:2379", "listen-fhir-urls": f"unix://{fhir}"}
    command = ["env", "--chdir", folder, binaries / "spined", *as_flags(settings)]

    def refused(url):
        flags = {**addresses(), "data-dir": folder / "refused", "listen-client-urls": url}
        return refusal(binaries, *as_flags(flags))

    with (check("spinectl, etcdctl and curl use Unix sockets that only the owner and group may open"),
          serving(command, folder / "log") as server):
        run(binaries / "spinectl", "put", "--endpoints", f"unix://{client}", "k", "local")
        assert f"unix://{client}" in run(binaries / "spinectl", "status", "--endpoints", f"unix://{client}")
        for endpoint in ("unix://localhost:2379", f"unix://{client}"):
            assert "local" in run("etcdctl", f"--endpoints={endpoint}", "get", "k", cwd=folder)
        assert "bG9jYWw=" in curl("--unix-socket", client, "http://localhost/v3/kv/range", "-d", '{"key": "aw=="}')
        assert "etcd_server_has_leader" in curl("--unix-socket", metrics, "http://localhost/metrics")
        assert "Socket" in curl("--unix-socket", fhir, "http://localhost/fhir/Patient", *PATIENT)
        assert [stat.filemode(path.stat().st_mode) for path in paths] == ["srw-rw----"] * 3
        assert "another process listens on it" in refused(f"unix://{client}")
        assert "local" in run(binaries / "spinectl", "get", "--endpoints", f"unix://{client}", "k")
        server.kill()
        server.wait()
    with check("the sockets of a killed process are replaced, and a clean stop removes them"):
        assert all(path.is_socket() for path in paths)
        with serving(command, folder / "log"):
            assert "local" in run(binaries / "spinectl", "get", "--endpoints", f"unix://{client}", "k")
            assert "Socket" in curl("--unix-socket", fhir, "http://localhost/fhir/Patient")
        assert not any(path.exists() for path in paths)
    with check("a bad socket path is refused before anything is written or removed"):
        (folder / "notes").write_text("kept")
        for url, reason in ((f"unix://{folder}/notes", "is not a socket"), (f"unix://{folder}/no/s", "No such file"),
                            (f"unix://{folder}/{'s' * 108}", "1 to 107 bytes"), ("unix://", "1 to 107 bytes"),
                            (f"unixs://{client}", "needs --cert-file")):
            assert reason in refused(url), refused(url)
        said = refusal(binaries, *as_flags({**settings, "data-dir": folder / "refused",
                                            "listen-client-urls": f"unix://{fhir}"}))
        assert "the path is given twice" in said, said
        assert (folder / "notes").read_text() == "kept" and not (folder / "refused").exists()


def test_unix_sockets_with_tls(binaries, folder):
    tls, secure, clear, fhir = (folder / name for name in ("tls", "secure.sock", "clear.sock", "fhir.sock"))
    run(binaries / "spinectl", "cert", "create", "--dir", tls, "--member", f"n1=https://{HOST}:1", "--client", "root")
    settings = {**addresses(), "data-dir": folder / "data", "cert-file": tls / "n1.pem", "key-file": tls / "n1-key.pem",
                "trusted-ca-file": tls / "ca.pem", "listen-fhir-urls": f"unixs://{fhir}",
                "listen-client-urls": f"unixs://{secure},unixs://localhost:2379,unix://{clear}"}
    keys = ["--cacert", tls / "ca.pem", "--cert", tls / "root.pem", "--key", tls / "root-key.pem"]
    with (check("unixs:// is TLS, and unix:// may be served beside it"),
          serving(["env", "--chdir", folder, binaries / "spined", *as_flags(settings)], folder / "log")):
        run(binaries / "spinectl", "put", "--endpoints", f"unixs://{secure}", *keys, "k", "sealed")
        assert "sealed" in run("etcdctl", "--endpoints=unixs://localhost:2379", *keys, "get", "k", cwd=folder)
        assert "sealed" in run(binaries / "spinectl", "get", "--endpoints", f"unix://{clear}", "k")
        assert "CapabilityStatement" in curl("--unix-socket", fhir, *keys, "https://localhost/fhir/metadata")
        for name, target in (("secure", [f"unixs://{secure}", *keys]), ("clear", [f"unix://{clear}"])):
            run(binaries / "spinectl", "debug", "bundle", "--endpoints", *target, "--output", folder / f"{name}.tar.gz")
            assert "etcd_server_has_leader" in run("tar", "-xzOf", folder / f"{name}.tar.gz", "--wildcards", "*/metrics.txt")
        for path in (secure, fhir):
            words = ["--unix-socket", path, "http://localhost/version"]
            assert run("sh", "-c", 'curl -s --noproxy "*" "$@" || echo refused', "curl", *words) == "refused\n"
