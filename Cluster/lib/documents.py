"""Documents whose content is known, and damage to their bucket. The drill and the recovery tests share them."""

import base64
import json
import random
from typing import Any

from . import fhir, s3
from .cluster import ClusterError

PDF = "application/pdf"
# Above the default threshold, and above one part.
SMALL, LARGE = 300_000, (4 << 20) + 1_000


def content(name: str, size: int = SMALL) -> bytes:
    return random.Random(name).randbytes(size)


def resource(key: str, data: bytes) -> dict[str, Any]:
    """A Binary or a DocumentReference."""
    kind, _, name = key.partition("/")
    attachment = {"contentType": PDF, "data": base64.b64encode(data).decode()}
    members = attachment if kind == "Binary" else {"status": "current", "content": [{"attachment": attachment}]}
    return {"resourceType": kind, "id": name, **members}


def data_of(found: Any) -> bytes:
    return base64.b64decode((found if found["resourceType"] == "Binary" else found["content"][0]["attachment"])["data"])


class Library:
    """What has been stored, by `Type/id` and by `Type/id/_history/VERSION`."""

    def __init__(self, contents: dict[str, bytes] | None = None) -> None:
        self.contents = dict(contents or {})

    def put(self, server: fhir.Server, key: str, size: int = SMALL) -> None:
        data = content(f"{key} {len(self.contents)}", size)
        response = server.put(key, resource(key, data), Prefer="return=minimal")
        if response.status not in (200, 201):
            raise ClusterError(f"PUT {key} got {response.status}: {response.body[:300]!r}")
        version = response.headers["etag"].strip('W/"')
        self.contents |= {key: data, f"{key}/_history/{version}": data}

    def latest(self) -> "Library":
        """A replay gives versions other numbers."""
        return Library({path: data for path, data in self.contents.items() if "_history" not in path})

    def wrong(self, server: fhir.Server) -> list[str]:
        """The paths that do not give their content."""
        def is_right(path: str) -> bool:
            response = server.get(path)
            return bool(response.status == 200 and data_of(json.loads(response.body)) == self.contents[path])

        return [path for path in self.contents if not is_right(path)]


def parts(server: s3.Server, bucket: str, prefix: str = "") -> dict[str, int]:
    """The size of each stored part, by its key."""
    pages = server.client().get_paginator("list_objects_v2").paginate(Bucket=bucket, Prefix=prefix)
    return {entry["Key"]: entry["Size"] for page in pages for entry in page.get("Contents", []) if "/marks/" not in entry["Key"]}


def ruin(server: s3.Server, bucket: str, prefix: str = "", credentials: dict[str, str] | None = None) -> int:
    """Deletes every other part, and overwrites the rest without changing their sizes. Returns their number."""
    client, found = server.client(credentials), parts(server, bucket, prefix)
    for number, (key, size) in enumerate(found.items()):
        if number % 2:
            client.delete_object(Bucket=bucket, Key=key)
        else:
            client.put_object(Bucket=bucket, Key=key, Body=bytes(size))
    return len(found)
