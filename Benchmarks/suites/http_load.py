"""HTTP/1.1 load with a different request each time, which h2load cannot send or check.

Requests are encoded before a measurement and responses are parsed after it, so the client uses little CPU meanwhile.
"""

import re
import selectors
import socket
import ssl
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass

from lib.cluster import HOST, ClusterError

# Only bounds a hang.
RESPONSE_SECONDS_MAX = 120
CONTENT_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)


@dataclass
class Response:
    status: int
    body: bytes
    seconds: float


def encode(method: str, target: str, headers: dict[str, str], body: bytes = b"") -> bytes:
    fields = {"Host": HOST, **headers, **({"Content-Length": str(len(body))} if body else {})}
    lines = [f"{method} {target} HTTP/1.1", *(f"{name}: {value}" for name, value in fields.items()), "", ""]
    return "\r\n".join(lines).encode() + body


class Connection:
    """A keep-alive connection with at most one request in flight."""

    def __init__(self, port: int, tls: ssl.SSLContext | None = None) -> None:
        self.port = port
        self.socket = socket.create_connection((HOST, port), RESPONSE_SECONDS_MAX)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=HOST)
        self.received = b""
        self.sent_at = 0.0

    def close(self) -> None:
        self.socket.close()

    def send(self, request: bytes) -> None:
        self.received, self.sent_at = b"", time.perf_counter()
        self.socket.sendall(request)

    def receive(self) -> Response | None:
        """Reads once. None while the response is incomplete."""
        data = self.socket.recv(65536)
        seconds = time.perf_counter() - self.sent_at
        if not data:
            raise ConnectionError("the server closed a connection before its response was complete")
        self.received += data
        head, separator, body = self.received.partition(b"\r\n\r\n")
        if not separator:
            return None
        if not (length := CONTENT_LENGTH.search(head)):
            raise ClusterError(f"a response has no Content-Length: {head[:300]!r}")
        return Response(int(head[9:12]), body, seconds) if len(body) >= int(length[1]) else None

    def exchange(self, request: bytes) -> Response:
        self.send(request)
        while (response := self.receive()) is None:
            pass
        return response


def exchange_all(port: int, requests: Sequence[bytes], clients: int) -> list[Response]:
    """Sends the requests from closed-loop clients. Returns the responses in the order of the requests."""
    responses: dict[int, Response] = {}
    in_flight: dict[Connection, int] = {}
    waiting = iter(range(len(requests)))

    def send_next(connection: Connection) -> None:
        if (index := next(waiting, None)) is not None:
            in_flight[connection] = index
            connection.send(requests[index])

    with ExitStack() as stack:
        selector = stack.enter_context(selectors.DefaultSelector())
        for _ in range(clients):
            connection = Connection(port)
            stack.callback(connection.close)
            selector.register(connection.socket, selectors.EVENT_READ, connection)
            send_next(connection)
        while in_flight:
            if not (events := selector.select(RESPONSE_SECONDS_MAX)):
                raise ClusterError(f"no response within {RESPONSE_SECONDS_MAX} s")
            for key, _ in events:
                if response := key.data.receive():
                    responses[in_flight.pop(key.data)] = response
                    send_next(key.data)
    return [responses[index] for index in range(len(requests))]
