"""Documents in a bucket. Every stored one must be readable at every member, and after every restore."""

import itertools
import threading
from collections.abc import Iterator
from typing import TYPE_CHECKING

from lib import documents, s3
from lib.cluster import Node

from .bucket import Bucket
from .connections import Connections
from .deployment import CARE_BASE
from .nhs_bases import resources
from .rest import REST
from .timing import REQUEST_SECONDS
from .waiting import Failure, in_background

if TYPE_CHECKING:
    from .world import World

BUCKET = "documents"
PAUSE_SECONDS = 8
# The large document is several hundred times the size of other requests.
TRANSFER_SECONDS = 5 * REQUEST_SECONDS


class Documents:
    def __init__(self, world: "World", server: s3.Server) -> None:
        """Starts the client."""
        server.create_bucket(BUCKET, locks=False)
        self.bucket = Bucket(server)
        world.insist("settings", "set", "document-bucket", server.url(BUCKET, "soak").replace(server.endpoint, self.bucket.endpoint))
        self.world, self.server, self.stops, self.restores = world, server, threading.Event(), itertools.count(1)
        self.root = REST(world.deployment, world.root_connections, TRANSFER_SECONDS)
        self.contents: dict[str, bytes] = {}
        self.client = in_background(self._run)

    def store(self, key: str, data: bytes) -> None:
        self.root.request("PUT", f"/{CARE_BASE}/{key}", (201, 412), documents.resource(key, data), {"If-None-Match": "*", "Prefer": "return=minimal"})
        self.contents[key] = data
        if documents.data_of(self.root.request("GET", f"/{CARE_BASE}/{key}")) != data:
            raise Failure(f"another member gives other content for {key}")

    def _run(self) -> None:
        for turn in itertools.count():
            key = f"{'DocumentReference' if turn % 2 else 'Binary'}/scan-{turn}"
            self.store(key, documents.content(key, documents.LARGE if turn == 2 else documents.SMALL))
            # Ever more rarely, because every restore copies them all.
            if self.stops.wait(PAUSE_SECONDS + turn):
                return

    def finish(self) -> None:
        """Raises unless the cluster's own check finds exactly these documents, all intact."""
        self.stops.set()
        self.client.result()
        report = self.world.insist("documents", "check")
        if report["documents"] != len(self.contents):
            raise Failure(f"{len(self.contents)} documents were stored, but the check finds {report}")

    def restore_options(self) -> list[str]:
        """An empty bucket, so that all content comes from the backups."""
        return ["--document-bucket", self.server.url(BUCKET, f"restored-{next(self.restores)}")]

    def check(self, connections: Connections, node: Node) -> Iterator[str]:
        """In a restored cluster. Other checks tell which resources it must have."""
        present = resources(connections, node, CARE_BASE)
        library = documents.Library({key: data for key, data in self.contents.items() if key in present})
        server = connections.base(node, CARE_BASE, REQUEST_SECONDS)
        yield from (f"{key} lacks its content" for key in library.wrong(server))
        server.close()
