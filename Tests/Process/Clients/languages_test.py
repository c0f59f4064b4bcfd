"""The records API without SpineClient: docs/client/other-languages.md as printed, reflection, and the JSON gateway."""

import base64
import http.client
import json
import os
import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import grpc
import pytest
from Docs.docs_test import shell_script
from Harness import ROOT
from Harness.calls import eventually, failure
from lib import etcd, records
from lib.cluster import HOST

PAGE = (ROOT / "docs/client/other-languages.md").read_text()
PROTOS = ROOT / "Sources/Platform/WireProtocol/Protos"
TOOLS = f"{ROOT}/.build/grpcurl/bin:{os.environ['PATH']}"
needs_protoc = pytest.mark.skipif(not shutil.which("grpc_python_plugin"), reason="install the Debian package protobuf-compiler-grpc")

# The field numbers of grpc/reflection/v1/reflection.proto.
etcd.MESSAGES.update({
    "ReflectionRequest": {1: ("host", "bytes"), 3: ("file", "bytes"), 4: ("symbol", "bytes"), 6: ("extensions", "bytes"), 7: ("list", "set bytes")},
    "ReflectionResponse": {2: ("request", "bytes"), 4: ("files", "ReflectedFiles"), 5: ("extensions", "ReflectedName"),
                           6: ("list", "ReflectedServices"), 7: ("error", "ReflectionError")},
    "ReflectedFiles": {1: ("each", "*bytes")}, "ReflectedServices": {1: ("each", "*ReflectedName")}, "ReflectedName": {1: ("name", "bytes")},
    "ReflectionError": {1: ("code", "int"), 2: ("message", "bytes")}})


def section(heading):
    return PAGE.split(f"\n## {heading}\n")[1].split("\n## ")[0]


def run_section(heading, folder, endpoints):
    """What the section's commands print, with these members in place of those of `Cluster/run up`."""
    script, _ = shell_script(section(heading), folder)
    script = re.sub(r"127\.0\.0\.1:23([789])9", lambda found: endpoints[int(found[1]) - 7], script)
    script = script.replace("/usr/share/spine-record-store/proto", str(PROTOS))
    environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    done = subprocess.run(["bash", "-euo", "pipefail", "-c", script], cwd=folder, env=environment | {"PATH": TOOLS},
                          capture_output=True, text=True, timeout=300, check=False)
    assert script and done.returncode == 0, done.stderr
    return done.stdout


def run_example(folder, endpoints):
    [code], [printed] = (re.findall(rf"(?ms)^```{kind}\n(.*?)^```", section("Python")) for kind in ("python", "text"))
    (folder / "orders.py").write_text(code)
    assert run_section("Python", folder, endpoints) == printed


@needs_protoc
def test_the_python_example_runs_as_printed(cluster, folder):
    run_example(folder, cluster.endpoints)


class LossyMember(grpc.GenericRpcHandler):
    """Passes calls to a member. It loses the first response to each request, and cuts a feed after each change."""

    def __init__(self, client):
        self.client, self.seen, self.feeds = client, set(), []

    def service(self, details):
        def unary(request, context):
            response = self.client.raw(details.method, request, 60).result()
            if request not in self.seen:
                self.seen.add(request)
                context.abort(grpc.StatusCode.UNAVAILABLE, "the response was lost")
            return response

        def feed(request, context):
            fields = etcd.decode("FeedRequest", request)
            self.feeds.append(fields["from_revision"])
            stream = self.client.feed(key=fields["key"], from_revision=fields["from_revision"])
            change = next(change for message in stream for change in message["changes"])
            stream.cancel()
            # The first feed breaks before it says that the revision is complete.
            through = change["record"]["mod_revision"] - (len(self.feeds) == 1)
            sent = {"key": change["key"], "record": {name: change["record"][name] for name in ("value", "mod_revision")}}
            yield etcd.encode("FeedResponse", {"through_revision": through, "changes": [sent]})
            context.abort(grpc.StatusCode.UNAVAILABLE, "the stream was cut")

        return grpc.unary_stream_rpc_method_handler(feed) if details.method.endswith("/Feed") else grpc.unary_unary_rpc_method_handler(unary)


@needs_protoc
def test_the_python_example_survives_lost_responses_and_cut_feeds(cluster, folder):
    cluster.ok("keyspace", "create", "lossy")
    client = cluster.client(keyspace="lossy")
    member = LossyMember(client)
    server = grpc.server(ThreadPoolExecutor(4), [member])
    endpoint = f"{HOST}:{server.add_insecure_port(f'{HOST}:0')}"
    server.start()
    try:
        run_example(folder, [endpoint] * 3)
    finally:
        server.stop(None)
    _, created = client.versions(b"order/1")
    assert member.feeds == [created, created, created + 1]


def test_the_json_example_runs_as_printed(cluster, folder):
    run_section("JSON", folder, cluster.endpoints)


@pytest.mark.skipif(not shutil.which("grpcurl", path=TOOLS), reason="needs grpcurl, which `Cluster/run test languages` installs from conda-forge")
def test_grpcurl_runs_as_printed(cluster, folder):
    run_section("grpcurl", folder, cluster.endpoints)


def reflect(cluster, requests, version="v1"):
    call = cluster.client().channel.stream_stream(f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo")
    bodies = [request if isinstance(request, bytes) else etcd.encode("ReflectionRequest", request) for request in requests]
    responses = [etcd.decode("ReflectionResponse", body) for body in call(iter(bodies), timeout=60)]
    assert [response["request"] for response in responses] == bodies
    return responses


@needs_protoc
@pytest.mark.parametrize("version", ["v1", "v1alpha"])
def test_reflection_serves_the_proto_files(cluster, folder, version):
    descriptors = pytest.importorskip("google.protobuf.descriptor_pb2")
    names = [str(path.relative_to(PROTOS)) for path in PROTOS.rglob("*.proto")]
    subprocess.run(["protoc", f"--descriptor_set_out={folder}/set", *names], cwd=PROTOS, check=True, timeout=120)
    files = {file.name: file for file in descriptors.FileDescriptorSet.FromString((folder / "set").read_bytes()).file}

    def served(response):
        return [descriptors.FileDescriptorProto.FromString(file) for file in (response["files"] or {"each": []})["each"]]

    for name, response in zip(names, reflect(cluster, [{"file": name.encode()} for name in names], version), strict=True):
        found = served(response)
        assert found[:1] == [files[name]], f"{name} has changed: run {PROTOS}/describe.sh"
        assert sorted(file.name for file in found[1:]) == sorted({other for file in found for other in file.dependency})
    symbols = {f"{file.package}.{part.name}": file for file in files.values() for part in (*file.service, *file.message_type, *file.enum_type)}
    symbols |= {name: files["spine/v1/records.proto"] for name in ("spine.v1.Records.Feed", "spine.v1.Put.terms")}
    symbols["mvccpb.Event.EventType"] = files["etcd/mvcc.proto"]
    assert [served(response)[0] for response in reflect(cluster, [{"symbol": name.encode()} for name in symbols], version)] == list(symbols.values())
    [response] = reflect(cluster, [{"host": b"h", "list": b""}], version)
    declared = {f"{file.package}.{service.name}" for file in files.values() for service in file.service}
    for_peers = {f"spine.v1.{name}" for name in ("Archive", "AuditReplica", "Balancing", "FHIRForwarding")}
    assert [service["name"].decode() for service in response["list"]["each"]] == sorted(declared - for_peers)


def test_reflection_refuses_what_it_does_not_have(cluster):
    *unknown, extensions = reflect(cluster, [{"file": b"../x.proto"}, {"symbol": b"spine.v1.Records.None"}, {"symbol": b"\xff"}, {},
                                             {"extensions": b"spine.v1.Put"}])
    assert [response["error"]["code"] for response in unknown] == [5] * 4
    assert extensions["extensions"]["name"] == b"spine.v1.Put"
    assert failure(reflect, cluster, [b"\x1a\x7f"])[0] == "INTERNAL"
    assert failure(reflect, cluster, [{"file": b"x" * 5000}])[0] == "INVALID_ARGUMENT"


def b64(text):
    return base64.b64encode(text.encode()).decode()


def post(node, method, body, **headers):
    """The response of the gateway, which the caller reads."""
    connection = http.client.HTTPConnection(HOST, node.client_port, timeout=60)
    connection.request("POST", f"/v3/records/{method}", json.dumps(body), {"Connection": "close"} | headers)
    return connection.getresponse()


def put(key, **members):
    return {"key": b64(key), "put": {"value": b64("v"), "terms": [{"name": b64("n"), "value": b64("t")}]}, **members}


def test_the_gateway_has_every_method_of_records(single):
    methods = re.findall(r"(?m)^  rpc (\w+)", (PROTOS / "spine/v1/records.proto").read_text())
    listed = re.findall(r"/v3/records/(\w+)", json.load(post(single.nodes[0], "none", {}))["detail"])
    assert sorted(listed) == sorted(method.lower() for method in methods)


def test_the_gateway_refuses_a_misspelt_field_and_names_causes(single):
    node = single.nodes[0]
    response = post(node, "write", {"writes": [put("typo", condition=[{"mod_revision": 5}])]})
    assert response.status == 400 and "condition" in json.load(response)["message"]
    assert single.client().record(b"typo") is None
    assert json.load(post(node, "get", {"key": b64("a")}, **{"Spine-Keyspace": "none"}))["cause"] == "keyspace-not-found"
    error = json.load(post(node, "feed", {}, **{"Spine-Keyspace": "none"}))["error"]
    assert (error["grpc_code"], error["cause"]) == (3, "keyspace-not-found")
    assert len(json.load(post(node, "write", {"writes": [put(f"many/{n}") for n in range(1000)]}))["results"]) == 1000


@pytest.mark.parametrize("flags", [["--replicas", 1], ["--sharded", "--split-at", "m", "--replicas", 1]], ids=["placed", "sharded"])
def test_the_gateway_reaches_a_keyspace_from_every_member(cluster, flags):
    is_sharded = "--sharded" in flags
    name = "shards" if is_sharded else "placed"
    cluster.ok("keyspace", "create", name, *flags)

    def ask(place, method, body):
        return post(cluster.nodes[place], method, body, **{"Grpc-Metadata-Spine-Keyspace": name})

    session = eventually("a session", lambda: json.load(ask(0, "opensession", {})).get("session"))
    write = {"writes": [put(key, conditions=[{"mod_revision": 0}]) for key in "az"], "across_shards": True,
             "token": records.token(session, 1)}
    first, *repeated = (eventually("the write", lambda place=place: json.load(ask(place, "write", write)).get("results")) for place in range(3))
    assert repeated == [first, first] and [result["version"] for result in first] == ["1", "1"]
    for place in range(3):
        found = json.load(ask(place, "query", {"clauses": [{"any_of": [{"name": b64("n"), "exact": b64("t")}]}]}))
        assert [record["key"] for record in found["records"]] == [b64("a"), b64("z")]
        lines = ask(place, "pipeline", {"operations": [{"number": n, "get": {"key": b64(key)}} for n, key in enumerate("az", 1)]})
        results = [result for line in lines for result in json.loads(line)["result"]["results"]]
        assert sorted((result["number"], result["get"]["record"]["key"]) for result in results) == [("1", b64("a")), ("2", b64("z"))]
    for place in range(3):
        with closing(ask(place, "feed", {"by_position": is_sharded})) as feed:
            assert "changes" not in json.loads(feed.readline())["result"]
            assert ask(0, "write", {"writes": [put(f"new/{place}")]}).status == 200
            assert b64(f"new/{place}") in (change["key"] for line in feed for change in json.loads(line)["result"].get("changes", []))
