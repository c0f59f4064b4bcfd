"""A proxy before an S3 server, which throttles, denies or holds its requests."""

import http.client
import re
import sys
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from .cluster import HOST
from .s3 import Server

# Longer than the retries of a segment, and than the time between two refreshes of credentials.
OUTAGE_SECONDS = 14
# The responses of S3 to a GET of such an object.
ARCHIVED = 403, b"<Error><Code>InvalidObjectState</Code><StorageClass>DEEP_ARCHIVE</StorageClass></Error>"
OTHER_KEY = 403, b"<Error><Code>AccessDenied</Code><Message>not authorized to perform: kms:Decrypt</Message></Error>"


class Proxy(ThreadingHTTPServer):
    """Forwards to S3, and serves credentials at /credentials."""

    request_queue_size = 128

    def __init__(self, server: Server, bucket: str = "") -> None:
        super().__init__((HOST, 0), Forwarder)
        self.upstream, self.endpoint = server.port, f"http://{HOST}:{self.server_port}"
        self.bucket, self.refreshes, self.until = bucket, 0, 0.0
        self.writes: list[tuple[str, str, str | None]] = []
        self.credentials: list[bytes] = []
        self.trigger: str | None = None
        # The refusals of objects by their ETags, and the number of writes that are still to get SlowDown.
        self.unreadable: dict[str | None, tuple[int, bytes]] = {}
        self.slow_writes = 0
        # The ids of further versions that are archived, also in listings.
        self.archived: set[str] = set()
        # Every request for the content or the lock of an existing object is denied if its path has one of these.
        self.denied: set[str] = set()
        # A function that each request passes through first. It returns true if the request is to be dropped.
        self.hold: Callable[[Forwarder], object] = lambda _: False
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def throttle(self, method: str) -> None:
        """From the next such request for a pack on, every request gets SlowDown for a while."""
        self.trigger, self.until = method, 0

    def handle_error(self, request: Any, client_address: Any) -> None:
        # A cancelled request closes its connection.
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(request, client_address)

    def url(self, prefix: str) -> str:
        return f"s3://{self.bucket}/{prefix}?endpoint={self.endpoint}"


class Forwarder(BaseHTTPRequestHandler):
    server: Proxy

    def forward(self) -> None:
        proxy, body = self.server, self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path == "/credentials":
            proxy.refreshes += 1
            return self.respond(200, proxy.credentials.pop()) if proxy.credentials else self.respond(500, b"")
        if proxy.hold(self):
            return None
        if self.command == proxy.trigger and "/packs/" in self.path:
            proxy.trigger, proxy.until = None, time.monotonic() + OUTAGE_SECONDS
        if any(each in self.path.partition("?")[0] for each in proxy.denied) and not self.headers["If-None-Match"]:
            return self.respond(403, OTHER_KEY[1] * (self.command != "HEAD"))
        if self.command in ("PUT", "POST"):
            proxy.writes.append((self.command, self.path, self.headers["If-None-Match"]))
        is_slow = self.command == "PUT" and proxy.slow_writes > 0
        proxy.slow_writes -= is_slow
        if is_slow or time.monotonic() < proxy.until:
            return self.respond(503, b"<Error><Code>SlowDown</Code></Error>")
        upstream = http.client.HTTPConnection(HOST, proxy.upstream)
        upstream.request(self.command, self.path, body, dict(self.headers))
        response = upstream.getresponse()
        refusal = proxy.unreadable.get(response.getheader("ETag")) if self.command in ("GET", "HEAD") else None
        if response.getheader("x-amz-version-id") in proxy.archived and "retention" not in self.path:
            refusal = ARCHIVED
        if refusal and self.command == "GET":
            self.respond(*refusal)
        elif "versions" in self.path.partition("?")[2]:
            self.respond(response.status, re.sub(rb"<Version>.*?</Version>", self.with_class, response.read()))
        else:
            self.respond(response.status, response.read(), response.getheader("Content-Length"), is_archived=refusal == ARCHIVED)
        return upstream.close()

    def with_class(self, version: re.Match[bytes]) -> bytes:
        is_archived = any(each.encode() in version[0] for each in self.server.archived)
        return version[0].replace(b">STANDARD<", b">DEEP_ARCHIVE<") if is_archived else version[0]

    def respond(self, status: int, body: bytes, length: str | None = None, is_archived: bool = False) -> None:
        self.send_response(status)
        if is_archived:
            self.send_header("x-amz-storage-class", "DEEP_ARCHIVE")
        self.send_header("Content-Length", length or str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward

    def log_message(self, *_: Any) -> None:
        pass
