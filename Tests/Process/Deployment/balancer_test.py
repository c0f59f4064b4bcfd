"""The shutdown delay, and a rolling restart behind HAProxy and Traefik. Neither they nor the HTTP clients retry a request."""

import json
import threading
import urllib.error
import urllib.request

import grpc
import pytest
from Deployment.namespaces import isolated
from Deployment.tools import PATIENCE, needs, refusal, wait
from Harness import ROOT
from Harness.checks import check
from lib import etcd, fhir, processes
from lib.cluster import HOST

HAPROXY = ROOT / ".build" / "haproxy" / "usr" / "sbin" / "haproxy"
TRAEFIK = ROOT / ".build" / "traefik" / "bin" / "traefik"
# Name: the port, the mode and the members' port. The test with the proxies has a network of its own.
FRONTS = {"client": (7001, "tcp", "client_port"), "fhir": (7002, "tcp", "fhir_port"), "proxy": (7003, "http", "fhir_port"),
          "proxy-h2": (7005, "http", "fhir_port")}
# The scheme in which Traefik speaks to the members, and its port.
TRAEFIK_FRONTS = {"http": 7006, "h2c": 7007}
STATISTICS = f"http://{HOST}:7004/;csv"
SERVING, NOT_SERVING = b"\x08\x01", b"\x08\x02"


def get(url):
    try:
        with urllib.request.urlopen(url, timeout=60) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def start_haproxy(folder, nodes):
    lines = ["defaults", "retries 0", *(f"timeout {kind} 60s" for kind in ("connect", "client", "server", "check")),
             "listen statistics", f"bind {HOST}:7004", "mode http", "stats uri /"]
    for name, (port, mode, target) in FRONTS.items():
        lines += [f"listen {name}", f"bind {HOST}:{port}", f"mode {mode}", "balance roundrobin", "option httpchk GET /readyz"]
        lines += [f"server {node.name} {HOST}:{getattr(node, target)} check port {node.client_port} inter 500 fall 2 rise 2"
                  + (" proto h2 check-proto h1" if name == "proxy-h2" else "")
                  for node in nodes]
    (folder / "haproxy.cfg").write_text("\n".join(lines) + "\n")
    processes.start_owned([HAPROXY, "-db", "-f", folder / "haproxy.cfg"], folder / "haproxy.log")


def start_traefik(folder, nodes):
    # Its health check has one port for all servers of a service, so each member is a service.
    services = {f"{scheme}-{node.name}": {"loadBalancer": {
        "servers": [{"url": f"{scheme}://{HOST}:{node.fhir_port}"}],
        "healthCheck": {"scheme": "http", "port": node.client_port, "path": "/readyz", "interval": "1s", "timeout": "30s"}}}
        for scheme in TRAEFIK_FRONTS for node in nodes}
    services |= {scheme: {"weighted": {"healthCheck": {}, "services": [{"name": f"{scheme}-{node.name}"} for node in nodes]}}
                 for scheme in TRAEFIK_FRONTS}
    routers = {scheme: {"rule": "PathPrefix(`/`)", "entryPoints": [scheme], "service": scheme} for scheme in TRAEFIK_FRONTS}
    (folder / "routes.yaml").write_text(json.dumps({"http": {"routers": routers, "services": services}}))
    processes.start_owned([
        TRAEFIK, "--global.checknewversion=false", f"--providers.file.filename={folder / 'routes.yaml'}", "--api.insecure",
        *(f"--entrypoints.{name}.address={HOST}:{port}" for name, port in (TRAEFIK_FRONTS | {"traefik": 7008}).items())], folder / "traefik.log")


def all_are_up():
    try:
        services = json.loads(get(f"http://{HOST}:7008/api/http/services")[1])
        rows = [line.split(",") for line in get(STATISTICS)[1].splitlines()]
    except (OSError, ValueError):
        return False
    states = [row[rows[0].index("status")] for row in rows[1:] if row[1].startswith("n")]
    states += [state for service in services for state in service.get("serverStatus", {}).values()]
    return states == ["UP"] * 3 * (len(FRONTS) + len(TRAEFIK_FRONTS))


def fhir_writer(front, number):
    server = fhir.Server(f"http://{HOST}:{TRAEFIK_FRONTS.get(front) or FRONTS[front][0]}/fhir")

    def write():
        response = server.put(f"Patient/{front}{number}", {"resourceType": "Patient", "id": f"{front}{number}"})
        assert response.status in (200, 201), response

    return write


def gateway_writer():
    server = fhir.Server(f"http://{HOST}:{FRONTS['client'][0]}/v3")

    def write():
        response = server.request("POST", "kv/put", {"key": "YQ==", "value": "Yg=="}, {"Content-Type": "application/json"})
        assert response.status == 200, response

    return write


def grpc_writer():
    client = etcd.Client(f"{HOST}:{FRONTS['client'][0]}")
    return lambda: client.put(b"key", b"value", timeout=60)


class Load(threading.Thread):
    def __init__(self, name, write):
        super().__init__(name=name, daemon=True)
        self.write, self.count, self.errors, self.stop = write, 0, [], threading.Event()
        self.start()

    def run(self):
        while not self.stop.wait(0.02):
            try:
                self.write()
                self.count += 1
            except (AssertionError, OSError, grpc.RpcError) as error:
                self.errors.append(f"{self.name}: {error}")


def restart(cluster, nodes):
    """Restarts the nodes in turn, and returns the errors of clients that keep their connections open."""
    wait("the proxies", all_are_up)
    loads = [Load(name, write) for number in range(3) for name, write in (
        *((front, fhir_writer(front, number)) for front in ("fhir", "proxy", "proxy-h2", *TRAEFIK_FRONTS)),
        ("JSON", gateway_writer()), ("gRPC", grpc_writer()))]

    def progress():
        counts = [load.count for load in loads]
        wait("every client", lambda: all(load.count > count + 3 or load.errors for load, count in zip(loads, counts, strict=True)))

    try:
        for node in nodes:
            progress()
            node.process.terminate()
            assert node.process.wait(PATIENCE) == 0, node.log_tail()
            wait("the failure", lambda: not all_are_up())
            cluster.start([node])
            wait("the proxies", all_are_up)
        progress()
    finally:
        for load in loads:
            load.stop.set()
        assert processes.join_all(loads, PATIENCE) == []
    errors = [error for load in loads for error in load.errors]
    print(f"        {sum(load.count for load in loads)} requests succeeded, and {len(errors)} failed", flush=True)
    return errors


def test_shutdown_delay(clusters, folder):
    (folder / "spined.yaml").write_text("shutdown-delay: 10m\n")
    cluster = clusters.new(nodes=1)
    metrics = f"http://{HOST}:{cluster.nodes[0].client_port + 3}"
    cluster.flags = ["--config-file", folder / "spined.yaml", "--listen-metrics-urls", metrics]
    (node,) = cluster.start()
    wait("the member", lambda: "serving" in node.log_tail(50).split())

    def grpc_health():
        return etcd.Client(node.endpoint).raw("/grpc.health.v1.Health/Check", b"", timeout=60).result()

    with check("after SIGTERM the health checks fail, and the liveness checks pass"):
        assert grpc_health() == SERVING and "shutdown" not in get(f"{node.client}/readyz?verbose")[1]
        node.process.terminate()
        wait("the delay", lambda: "shutdown delay started" in node.log_tail(20))
        assert grpc_health() == NOT_SERVING
        for base in (node.client, metrics):
            status, text = get(f"{base}/readyz")
            assert status == 503 and "[-]shutdown failed" in text, text
            assert json.loads(get(f"{base}/health")[1]) == {"health": "false", "reason": "the member is shutting down"}
            for path in ("livez", "health?serializable=true", "readyz?exclude=shutdown"):
                assert get(f"{base}/{path}")[0] == 200, path
    with check("new connections are served meanwhile, and HTTP clients are asked to reconnect"):
        etcd.Client(node.endpoint).put(b"key", b"value", timeout=60)
        for response in (fhir.Server(node.fhir).put("Patient/a", {"resourceType": "Patient", "id": "a"}),
                         fhir.Server(node.client).get("version")):
            assert response.status in (200, 201) and response.headers["connection"] == "close", response
    with check("a second signal ends the delay"):
        node.process.terminate()
        assert node.process.wait(PATIENCE) == 0


@pytest.mark.parametrize("value", ["15", "11m"])
def test_bad_delay_is_refused(binaries, folder, value):
    """a delay without a unit, or of over ten minutes, is refused"""
    assert "from 0s to 10m" in refusal(binaries / "spined", "--data-dir", folder / "unused", "--shutdown-delay", value)


@pytest.mark.full
@needs(HAPROXY)
@needs(TRAEFIK)
@isolated
def test_rolling_restart_behind_proxies(clusters, folder):
    cluster = clusters.new(flags=["--election-timeout", "3000", "--shutdown-delay", "8s"])
    cluster.start()
    start_haproxy(folder, cluster.nodes)
    start_traefik(folder, cluster.nodes)
    with check("a rolling restart fails no request of FHIR, JSON or gRPC clients"):
        errors = restart(cluster, cluster.nodes)
        assert not errors, errors[:5]
    with check("without the delay, a restart fails requests"):
        cluster.kill(cluster.nodes[:1])
        wait("the failure", lambda: not all_are_up())
        cluster.flags = cluster.flags[:2]
        cluster.start()
        assert restart(cluster, cluster.nodes[:1])
