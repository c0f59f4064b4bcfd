"""What the tests of created keyspaces share: three voters that storage members join, and clients of single members."""

import argparse
import queue
import shlex
import sys
import threading
import time
from collections import Counter
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Cluster"))
import grpc
from lib import etcd, processes, records
from lib.checks import Checks
from lib.cluster import LocalCluster, Node, free_base_port
from lib.spinectl import Spinectl

PATIENCE = 90
MEMBERS_MAX = 9
JOINING, SERVING = 1, 2
# Test clusters have none of the first three, and the others depend on the machine.
DOCTOR_SKIPS = "authentication,tls,backups,disk-latency,disk-space"

etcd.MESSAGES.update({
    "KeyspaceReplica": {1: ("member_id", "uint"), 2: ("member_name", "bytes"), 3: ("zone", "bytes"),
                        4: ("client_urls", "*bytes"), 5: ("state", "int"), 6: ("reachable", "int"), 7: ("quarantined", "int")},
    "KeyspaceState": {1: ("name", "bytes"), 2: ("built_in", "int"), 3: ("replicas_wanted", "uint"),
                      4: ("replicas", "*KeyspaceReplica"), 5: ("deleting", "int"), 6: ("served_here", "int"),
                      7: ("shards", "*KeyspaceState"), 8: ("incarnation", "uint")},
    "KeyspacesResponse": {1: ("keyspaces", "*KeyspaceState")},
})


def eventually(what, condition, pause=0.2):
    return processes.wait_until(what, condition, PATIENCE, pause)


def failure(call, *arguments, **named):
    """The status code's name and the message of a gRPC call that must fail."""
    try:
        result = call(*arguments, **named)
    except grpc.RpcError as error:
        return error.code().name, error.details()
    raise AssertionError(f"the call succeeded: {result!r:.300}")


def log(node):
    return (node.folder / "log").read_text(errors="replace")


class Watch:
    """One watcher on a stream of its own. Responses are read only when they are asked for."""

    def __init__(self, client, prefix, timeout=PATIENCE, **fields):
        self.requests = queue.SimpleQueue()
        self.requests.put({"create_request": {"key": prefix or b"\0", "range_end": etcd.prefix_end(prefix), **fields}})
        self.call = client.stream("Watch", iter(self.requests.get, None), timeout)
        self.call.add_done_callback(lambda _: self.requests.put(None))
        self.first = next(self.call)

    def events(self, count):
        found = []
        while len(found) < count:
            response = next(self.call)
            assert not response["canceled"], response
            found += response["events"]
        return found

    def end(self):
        """Why the server ended the watcher, which must get no further event."""
        try:
            response = self.first if self.first["canceled"] else next(self.call)
        except grpc.RpcError as error:
            assert error.code() != grpc.StatusCode.DEADLINE_EXCEEDED, "the watch was not ended"
            return f"{error.code().name}: {error.details()}"
        self.call.cancel()
        assert response["canceled"] and not response["events"], response
        return response["cancel_reason"].decode()


class Feed:
    """A feed across shards that a thread follows, and resumes from its position at whichever member `connect` gives."""

    def __init__(self, connect):
        self.connect, self.changes, self.position, self.problems, self.call = connect, [], b"", [], None
        self.is_open = True
        self.thread = threading.Thread(target=self.follow, daemon=True)
        self.thread.start()

    def follow(self):
        while self.is_open:
            try:
                self.call = self.connect().feed(by_position=1, from_revision=1, position=self.position)
                for response in self.call:
                    self.changes += response["changes"]
                    self.position = response["position"]
            except grpc.RpcError as error:
                if self.is_open and error.code() != grpc.StatusCode.UNAVAILABLE:
                    self.problems.append(repr(error))
                time.sleep(0.1)

    def finish(self, ledger):
        """It must have had each of the ledger's writes once, in order."""
        def revisions(key):
            return [change["record"]["mod_revision"] for change in list(self.changes) if change["key"] == key]

        wanted = {key: sorted(counts.values()) for key, counts in ledger.acknowledged.items()}
        eventually("the feed", lambda: self.problems or all(len(revisions(key)) >= len(wanted[key]) for key in wanted))
        self.is_open = False
        self.call.cancel()
        assert not self.problems, self.problems[:3]
        assert {key: revisions(key) for key in wanted} == wanted


class Site(LocalCluster):
    """With `secure`, the certificate `root` is used unless another user is named."""

    def __init__(self, folder, binaries, flags=(), secure=False):
        super().__init__(folder, binaries / "spined", base_port=free_base_port(MEMBERS_MAX), secure=secure,
                         flags=["--disk-reserve-bytes", "0", *flags])
        self.spinectl = Spinectl(binaries)
        self.voters = list(self.nodes)
        self.printed, self.ids, self.clients = {}, {}, {}

    def node(self, number, zone):
        port, folder = self.voters[0].client_port + 10 * (number - 1), self.folder / f"n{number}"
        return Node(f"n{number}", zone, port, port + 1, port + 2, folder, folder / "data", self.voters[0].scheme)

    def command(self, node):
        """A storage member gets the flags that `member add` printed."""
        if node in self.voters:
            return super().command(node)
        return [self.server, "--data-dir", node.data, "--listen-client-urls", node.client, "--listen-peer-urls", node.peer,
                "--listen-fhir-urls", node.fhir.removesuffix("/fhir"), *self.printed[node.name],
                *(self.security(node) if self.secure else []), *self.flags]

    def add_storage(self, zone):
        """Adds and starts a member, without waiting for it."""
        node = self.node(len(self.voters) + len(self.printed) + 1, zone)
        added = self.json("member", "add", node.name, "--storage", "--peer-urls", node.peer, "--zone", zone)
        self.printed[node.name], self.ids[node.name] = shlex.split(" ".join(added["options"])), added["id"]
        self.nodes.append(node)
        self.start([node])
        return node

    def options(self, at=None, user="root"):
        words = ["--endpoints", ",".join(node.client for node in ([at] if at else self.voters) if node.running()), "--timeout", "30"]
        tls = self.certificates
        return words + (["--cacert", tls / "ca.pem", "--cert", tls / f"{user}.pem", "--key", tls / f"{user}-key.pem"] if self.secure else [])

    def run(self, *words, **where):
        return self.spinectl.run(*words, *self.options(**where))

    def ok(self, *words, **where):
        return self.spinectl.ok(*words, *self.options(**where)).stdout

    def json(self, *words, **where):
        return self.spinectl.json(*words, *self.options(**where))

    def refuses(self, *words, saying, **where):
        said = self.spinectl.fails(*words, *self.options(**where))
        assert saying in said, (words, said)
        return said

    def connect(self, node, keyspace=None, user="root", token=None):
        client = records.Client(node.endpoint, keyspace)
        if self.secure:
            client.close()
            files = [(self.certificates / f"{name}.pem").read_bytes() for name in ("ca", f"{user}-key", user)]
            client.channel = grpc.secure_channel(node.endpoint, grpc.ssl_channel_credentials(*files), options=[
                ("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)])
        client.metadata = (client.metadata or []) + ([("token", token)] if token else [])
        return client

    def client(self, node, keyspace=None):
        """A connection that is kept."""
        if (node.name, keyspace) not in self.clients:
            self.clients[node.name, keyspace] = self.connect(node, keyspace)
        return self.clients[node.name, keyspace]

    def placements(self):
        """Created keyspace or shard -> member name -> replica. Cheaper to poll than spinectl."""
        def listed():
            node = next(node for node in self.voters if node.running())
            try:
                return self.client(node).raw("/spine.v1.Keyspaces/List", b"", 15).result()
            except grpc.RpcError as error:
                if error.code() != grpc.StatusCode.UNAVAILABLE:
                    raise
                # Calls that fail at once never poll the channel, so its attempts to reconnect would time out for ever.
                self.clients.pop((node.name, None)).channel.close()
                return None

        states = etcd.decode("KeyspacesResponse", eventually("the list of keyspaces", listed))["keyspaces"]
        return {state["name"].decode(): {replica["member_name"].decode(): replica for replica in state["replicas"]}
                for whole in states for state in whole["shards"] or [whole] if not state["built_in"]}

    def wait_placed(self, what, condition=lambda counts: True):
        """Until all replicas serve, and their number on each member meets `condition`. Returns the placements."""
        last = {}

        def is_placed():
            last.clear()
            last.update(self.placements())
            replicas = [replica for placement in last.values() for replica in placement.values()]
            return (all(replica["state"] == SERVING and replica["reachable"] for replica in replicas)
                    and condition(Counter(name for placement in last.values() for name in placement)))

        try:
            eventually(what, is_placed)
        except TimeoutError as error:
            states = {name: {member: replica["state"] for member, replica in placement.items()} for name, placement in last.items()}
            raise AssertionError(f"{error}: {states}") from None
        return last

    def split(self, keyspace):
        """The members with a replica, and those without."""
        placement = self.placements()[keyspace]
        return [node for node in self.nodes if node.name in placement], [node for node in self.nodes if node.name not in placement]

    def assert_running(self):
        """Every member that the test has not stopped."""
        for node in self.nodes:
            assert node.process is None or node.running(), f"{node.name} exited with {node.process.returncode}:\n{node.log_tail(40)}"


def main(title, run, **options):
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    parser.add_argument("--logs", type=Path, help="a directory for copies of the servers' logs")
    arguments = parser.parse_args()
    processes.exit_on_signals()
    checks = Checks(title)
    with processes.scratch() as folder:
        site = Site(folder, arguments.bin.resolve(), **options)
        try:
            run(checks, site)
            with checks.check("no server exited unexpectedly"):
                site.assert_running()
        finally:
            site.kill()
            for file in site.folder.glob("n*/log") if arguments.logs else ():
                arguments.logs.mkdir(parents=True, exist_ok=True)
                (arguments.logs / f"{file.parent.name}.log").write_bytes(file.read_bytes())
    checks.finish()
