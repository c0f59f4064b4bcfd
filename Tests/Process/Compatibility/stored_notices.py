"""What release 0.5.0 added and needs requests of its own: the exceptions of prescriptions, and documents in a bucket."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch
from urllib.parse import quote

from Compatibility.stored_data import SECONDS, Json
from lib import documents, processes, s3, services
from lib.prescriptions import EXCEPTIONS
from lib.secured import SecuredCluster

BUCKET = "documents"


def list_exceptions(cluster: SecuredCluster, token: str, organisation: str) -> list[Json]:
    """Waits until the list is complete. A later release may reword a message."""
    def is_complete() -> bool:
        pages[:] = [client.ok("GET", f"{EXCEPTIONS}?organisation={organisation}")]
        while pages[-1].get("next"):
            pages.append(client.ok("GET", f"{EXCEPTIONS}?organisation={organisation}&page={quote(pages[-1]['next'])}"))
        return all(page["complete"] for page in pages)

    client, pages = services.Client(cluster.nodes, token), []
    processes.wait_until("a complete list", is_complete, 4 * SECONDS, pause=0.3)
    return [{name: value for name, value in each.items() if name != "message"} for page in pages for each in page["exceptions"]]


@contextmanager
def document_bucket(folder: Path) -> Iterator[s3.Server]:
    """An empty bucket. The stored setting has no endpoint, so only programs that start inside the block may use it."""
    server = s3.Server(folder)
    try:
        server.create_bucket(BUCKET, locks=False)
        with patch.dict(os.environ, server.administrator | {"AWS_ENDPOINT_URL": server.endpoint}):
            yield server
    finally:
        server.stop()


def library(sizes: dict[str, tuple[str, int]]) -> documents.Library:
    """`sizes` has the seed and the size of the content at each path."""
    return documents.Library({path: documents.content(*each) for path, each in sizes.items()})
