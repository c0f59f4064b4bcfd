"""Two members lose their link while another reaches both (docs/operations/health.md, "Cut links")."""

import itertools
import re
import socket
import ssl
import struct
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

import grpc
import pytest
from Durability.sickdisk import readiness
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import Clusters, log
from Harness.faults import Faults
from lib import fhir, records
from lib.cluster import HOST, Node
from lib.secured import SecuredCluster
from lib.timing import timing
from Security.peers_test import frame

BASE = "fhir-parts"
# One key for each shard. Shards have one replica each, so calls for them cross every link.
KEYS = [b"a", b"h", b"r"]
SECONDS = 2
TUNNEL = 18


class Site:
    """A cluster with TLS, authentication, auditing and encryption, and keyspaces of every kind."""

    def __init__(self, clusters: Clusters, nodes: int = 3, flags: tuple[str, ...] = ()) -> None:
        self.cluster = clusters.new(SecuredCluster, nodes=nodes, flags=flags)
        self.faults = Faults(self.cluster)
        self.nodes: list[Node] = self.cluster.nodes
        self.cluster.start()
        self.cluster.wait_serving()
        self.ctl("keyspace", "create", "wide", "--sharded", "--split-at", "g", "--split-at", "p", "--replicas", 1)
        self.ctl("keyspace", "create", BASE, "--partitions", 3)
        self.cluster.enable_access_control({}, limits=False, two_person=False)
        self.token = self.cluster.login("root")
        self.fhir_tokens = {base: self.cluster.fhir_token(base=base) for base in ("fhir", BASE)}
        self.serial = itertools.count()
        self.wait_served()

    def ctl(self, *words: object) -> None:
        self.cluster.ctl("root").ok(*words, *self.cluster.connection)

    def findings(self) -> list[str]:
        """What doctor says about links."""
        return re.findall(r"the link between .* traffic", self.cluster.ctl("root").run("doctor", *self.cluster.connection).stdout)

    def metrics(self, node: Node, pattern: str) -> list[str]:
        return re.findall(f"(?m)^{pattern}$", self.cluster.get(f"{node.client}/metrics", 30).decode())

    def links(self, node: Node, state: str) -> int:
        return len(self.metrics(node, rf'spine_peer_link{{.*state="{state}"}} 1'))

    def led(self, node: Node) -> list[str]:
        """Leaves out the shards, whose leaders cannot move."""
        return [name for name in self.metrics(node, r'etcd_server_is_leader{keyspace="(.*)"} 1') if not name.startswith("wide")]

    @contextmanager
    def client(self, node: Node, keyspace: str) -> Iterator[records.Client]:
        authority = grpc.ssl_channel_credentials((self.cluster.certificates / "ca.pem").read_bytes())
        with grpc.secure_channel(node.endpoint, authority, options=[("grpc.enable_http_proxy", 0)]) as channel:
            client = records.Client(node.endpoint, keyspace, channel)
            client.metadata = [*client.metadata, ("token", self.token)]
            yield client

    def use_records(self, node: Node, value: bytes) -> bool:
        keys = [key + node.name.encode() for key in KEYS]
        with self.client(node, "default") as client:
            client.put(keys[0], value, timeout=SECONDS)
            assert client.get(keys[0], timeout=SECONDS)["kvs"][0]["value"] == value
        with self.client(node, "wide") as client:
            if client.transact([records.put(key, value) for key in keys], timeout=SECONDS)["conflict"]:
                return False
            found = {record["key"]: record["value"] for record in client.get(b"a", range_end=b"z", timeout=SECONDS)["kvs"]}
            assert all(key in found for key in keys), found
        return True

    def use_fhir(self, node: Node, base: str, name: str) -> bool:
        """A transaction of several patients, and a search that must find them all."""
        entries = [{"resource": {"resourceType": "Patient", "name": [{"family": name}]},
                    "request": {"method": "POST", "url": "Patient"}} for _ in range(3)]
        tls = ssl.create_default_context(cafile=self.cluster.certificates / "ca.pem")
        with closing(fhir.Server(f"{node.fhir.rpartition('/')[0]}/{base}", SECONDS, self.fhir_tokens[base], tls)) as server:
            for request in (("POST", "", {"resourceType": "Bundle", "type": "transaction", "entry": entries}),
                            ("GET", f"Patient?family:exact={name}")):
                response = server.request(*request)
                if response.status == 503:
                    return False
                assert response.status == 200, response
        assert len(fhir.parse(response.body)["entry"]) == len(entries), response
        return True

    def serves(self, node: Node) -> bool:
        name = f"Name{next(self.serial)}"
        try:
            return self.use_records(node, name.encode()) and all(self.use_fhir(node, base, name) for base in self.fhir_tokens)
        except grpc.RpcError as error:
            assert error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED), error
        except OSError as error:
            assert isinstance(error.__cause__, TimeoutError), error
        return False

    def wait_served(self) -> None:
        """By every member that runs."""
        with ThreadPoolExecutor(len(self.nodes)) as pool:
            list(pool.map(lambda node: eventually(f"service at {node.name}", lambda: self.serves(node)),
                          [node for node in self.nodes if node.running()]))

    def busiest_first(self) -> list[Node]:
        return sorted(self.nodes, key=lambda node: -len(self.led(node)))


@pytest.mark.parametrize("one_way", [False, pytest.param(True, marks=pytest.mark.full)])
def test_every_member_serves_beside_a_cut(clusters: Clusters, one_way: bool) -> None:
    site = Site(clusters)
    a, b, middle = site.busiest_first()
    with site.faults.cut(a, b, one_way):
        began = time.monotonic()
        with check("every member serves every kind of keyspace, and is ready"):
            site.wait_served()
            timing("seconds until every member serves beside a cut link", time.monotonic() - began, "<", 10)
            eventually("readiness", lambda: all(readiness(site.cluster, node) == "ok" for node in site.nodes))
        with check("leaders move to the member that reaches both"):
            eventually("the handovers", lambda: not site.led(a) and not site.led(b))
            timing("seconds until leaders have left a cut link", time.monotonic() - began, "<", 10)
            site.wait_served()
        with check("the metrics and doctor name the link"):
            eventually("the links' states", lambda: [site.links(node, "relayed") for node in (a, b, middle)] == [1, 1, 0])
            assert site.metrics(middle, r"spine_peer_tunnels [1-9]\d*")
            first, second = sorted([a.name, b.name])
            assert site.findings() == [f"the link between {first} and {second} is cut, and another member relays their traffic"]
        with check("the relay cannot be drained, removed or stopped, and an end of the cut can"):
            (relay,) = site.metrics(middle, r'etcd_server_id{server_id="(\w+)"} 1')
            for node, *words in ((a, "drain", relay, "--dry-run"), (middle, "drain", relay), (middle, "remove", relay)):
                site.cluster.ctl("root").fails("member", *words, "--endpoints", node.client, "--cacert",
                                               site.cluster.certificates / "ca.pem", saying="relays their traffic")
            site.ctl("member", "drain", a.name, "--dry-run")
            assert [bool(site.metrics(node, "spine_groups_blocking_restart [1-9].*")) for node in (a, b, middle)] == [False, False, True]


@pytest.mark.full
def test_a_cut_outlasts_a_restart_and_overrides_the_preferred_zone(clusters: Clusters) -> None:
    site = Site(clusters)
    a, b, middle = site.nodes
    site.ctl("zones", "prefer", a.zone)
    eventually("the preferred zone", lambda: not site.led(b) and not site.led(middle))
    with site.faults.cut(a, b):
        with check("leaders leave the preferred zone, and stay away"):
            eventually("the handovers", lambda: not site.led(a) and not site.led(b))
            # Longer than the pause between two handovers to a preferred voter.
            until = time.monotonic() + 15
            while time.monotonic() < until:
                site.wait_served()
                assert not site.led(a)
        with check("a member that starts behind the cut serves"):
            assert not site.cluster.stop([b])
            site.cluster.start([b])
            site.cluster.wait_serving()
            site.wait_served()
    with check("the link is used again"):
        eventually("direct links", lambda: all(site.links(node, "direct") == 2 for node in site.nodes))
    with check("leaders return to the preferred zone"):
        # A group whose preferred voter is silent for an election timeout sleeps again, until its next request.
        def has_returned() -> bool:
            site.ctl("keyspace", "list")
            site.wait_served()
            return not site.led(b) and not site.led(middle)

        eventually("the preferred zone", has_returned)


@pytest.mark.full
def test_five_members_with_three_cuts(clusters: Clusters) -> None:
    site = Site(clusters, nodes=5)
    a, b, c, d, whole = site.busiest_first()
    with ExitStack() as cuts:
        for source, target, one_way in ((a, b, False), (a, c, True), (d, b, False)):
            cuts.enter_context(site.faults.cut(source, target, one_way))
        began = time.monotonic()
        site.wait_served()
        timing("seconds until five members serve beside three cut links", time.monotonic() - began, "<", 10)
        eventually("the handovers", lambda: {"system", "default", "fhir"} <= set(site.led(whole)))
        eventually("three findings", lambda: len(site.findings()) == 3)
        site.wait_served()


@pytest.mark.full
def test_a_relay_connects_only_members_to_peer_urls(clusters: Clusters) -> None:
    cluster = clusters.serving()
    relay = cluster.nodes[0]
    headers = [cluster.client(node).status()["header"] for node in cluster.nodes]
    own, source, target = (header["member_id"] for header in headers)
    directory = eventually("the directory ID", lambda: re.search(rf"{source:x}\W+(\w+)", (relay.data / "peers").read_text()))

    def opens(sender: int, to: int, address: int) -> bool:
        """docs/formats/peer-protocol.md, "Tunnels"."""
        request = struct.pack("<H7QB", 14, headers[0]["cluster_id"], sender, own, int(directory[1], 16), 0, 2**63, to, address)
        with socket.create_connection((HOST, relay.peer_port), 60) as connection:
            connection.sendall(frame(TUNNEL, request))
            return connection.recv(64) == b"\1"

    assert opens(source, target, 0)
    for sender, to, address in ((source, target, 1), (source, own, 0), (source, source, 0), (source, 7, 0), (7, target, 0)):
        assert not opens(sender, to, address), (sender, to, address)
    assert log(relay).count("tunnel refused") == 4
    cluster.assert_running()
