"""The FHIR commands of spinectl find the FHIR port from client endpoints."""

import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest
from Harness.checks import check
from Harness.cluster import Cluster, Clusters
from lib.backups import endpoints
from lib.secured import SecuredCluster, write_secret
from lib.spinectl import Spinectl


@pytest.fixture
def ctl(binaries: Path, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Spinectl:
    for name in ("SPINE_FHIR_URL", "SPINE_FHIR_TOKEN", "SPINE_CONTEXT"):
        monkeypatch.delenv(name, raising=False)
    return Spinectl(binaries, {"SPINE_CONFIG": str(folder / "contexts.yaml")})


@pytest.fixture
def patient(folder: Path) -> Path:
    (folder / "p.json").write_text('{"resourceType": "Patient", "id": "ada"}')
    return folder / "p.json"


@pytest.fixture
def refusing() -> Iterator[int]:
    """A port that is bound and not listening."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        yield closed.getsockname()[1]


def test_endpoints_or_a_context_lead_to_the_fhir_port(single: Cluster, ctl: Spinectl, patient: Path, refusing: int) -> None:
    port = single.nodes[0].client_port
    with check("an endpoint that is down is passed over"):
        ctl.ok("--endpoints", f"127.0.0.1:{refusing},127.0.0.1:{port}", "fhir", "import", patient)
        assert "Patient/ada" in single.ok("get", "Patient/ada", "--keyspace", "fhir")
    with check("a context needs only endpoints, under any name of the member"):
        ctl.ok("context", "set", "local", "--endpoints", f"localhost:{port}")
        ctl.ok("context", "use", "local")
        assert ctl.json("fhir", "import", patient)["imported"] == 1
        ctl.ok("ods", "status")
    with check("errors name the cause"):
        ctl.fails("ods", "status", "--endpoints", f"127.0.0.1:{refusing}", "--timeout", 1, saying="cannot find the FHIR port")
        ctl.fails("ods", "status", "--endpoints", f"unix://{patient}", saying="names no host")
        ctl.fails("ods", "status", "--endpoints", "nowhere", saying="must be HOST:PORT")
        ctl.fails("ods", "status", "--endpoints", f"127.0.0.1:{port}", "--url", single.nodes[0].fhir, saying="only one of")


def test_a_token_is_enough_with_tls_and_authentication(clusters: Clusters, ctl: Spinectl, patient: Path, folder: Path) -> None:
    cluster = clusters.serving(SecuredCluster, nodes=1)
    cluster.enable_access_control({}, auditing="off", limits=False, two_person=False)
    write_secret(folder / "token", cluster.fhir_token())
    connection = [*endpoints(cluster), "--cacert", cluster.certificates / "ca.pem"]
    ctl.ok("context", "set", "secure", *connection, "--token-file", folder / "token")
    ctl.ok("context", "use", "secure")
    assert ctl.json("fhir", "import", patient)["imported"] == 1
    with check("--endpoints does not take the current context's token"):
        ctl.fails("fhir", "import", patient, *connection, saying="401")


@pytest.mark.parametrize(("response", "message"), [(None, "cannot find the FHIR port"), (b"", "has no FHIR port")])
def test_a_member_that_names_no_port_gets_no_credentials(ctl: Spinectl, response: bytes | None, message: str) -> None:
    calls = []

    class Handler(grpc.GenericRpcHandler):
        def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler | None:
            calls.append(details)
            return None if response is None else grpc.unary_unary_rpc_method_handler(lambda *_: response)

    server = grpc.server(ThreadPoolExecutor(1), [Handler()])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    ctl.environment |= {"SPINE_USER": "root", "SPINE_PASSWORD": "secret", "SPINE_FHIR_TOKEN": "secret"}
    try:
        assert "--url" in ctl.fails("ods", "status", "--endpoints", f"127.0.0.1:{port}", saying=message)
    finally:
        server.stop(0)
    assert [call.method for call in calls] == ["/spine.v1.Members/GetFHIRPorts"] and "secret" not in str(calls[0].invocation_metadata)
