"""HTTP/1.x on a socket. Requests may be malformed, which http.client would refuse to send."""

import gzip
import socket
import ssl
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field

from lib.cluster import HOST

# Only bounds a hang.
SECONDS = 45
# Both servers get this name, so that their links are equal.
AUTHORITY = "localhost:8080"


def encoded(text: str) -> bytes:
    """A lone surrogate, such as \\udcff, becomes a byte that is not UTF-8."""
    return text.encode(errors="surrogateescape")


def chunked(body: bytes, size: int) -> bytes:
    parts = [body[start:start + size] for start in range(0, len(body), size)]
    return b"".join(b"%x\r\n%s\r\n" % (len(part), part) for part in [*parts, b""])


@dataclass
class Request:
    method: str
    target: str
    headers: list[tuple[str, str]] = field(default_factory=list)
    body: bytes | None = None
    # 0 sends Content-Length.
    chunk_bytes: int = 0
    is_gzip: bool = False

    def set(self, name: str, value: str | None) -> None:
        """Replaces the header. None removes it."""
        self.headers = [header for header in self.headers if header[0].lower() != name.lower()]
        if value is not None:
            self.headers.append((name, value))

    def encode(self) -> bytes:
        headers, body = list(self.headers), self.body or b""
        if self.body is not None:
            if self.is_gzip:
                headers.append(("Content-Encoding", "gzip"))
                body = gzip.compress(body, 1, mtime=0)
            if self.chunk_bytes:
                headers.append(("Transfer-Encoding", "chunked"))
                body = chunked(body, self.chunk_bytes)
            else:
                headers.append(("Content-Length", str(len(body))))
        lines = [f"{self.method} {self.target} HTTP/1.1", *(f"{name}: {value}" for name, value in headers), "", ""]
        return encoded("\r\n".join(lines)) + body


@dataclass
class Response:
    """A connection that ended or stayed silent has the status 0, and `version` says which."""

    version: str
    status: int = 0
    # By name in lower case.
    headers: dict[str, list[str]] = field(default_factory=dict)
    # Without the transfer coding and the content coding.
    body: bytes = b""

    def header(self, name: str) -> str:
        return ", ".join(self.headers.get(name, []))

    @property
    def is_last(self) -> bool:
        return not self.status or self.header("connection").lower() == "close"


class Connection:
    def __init__(self, port: int, tls: ssl.SSLContext | None) -> None:
        self.socket = socket.create_connection((HOST, port), SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=HOST)
        self.reader = self.socket.makefile("rb")

    def close(self) -> None:
        self.reader.close()
        self.socket.close()

    def send(self, data: bytes) -> None:
        """A server may close before it has read everything. The next `receive` shows that."""
        with suppress(ConnectionError, ssl.SSLError):
            self.socket.sendall(data)

    def half_close(self) -> None:
        # SSLSocket's own method would also stop decrypting.
        with suppress(OSError):
            socket.socket.shutdown(self.socket, socket.SHUT_WR)

    def receive(self, is_head: bool = False) -> Response:
        """One interim or final response."""
        try:
            return self._read_response(is_head)
        except (ConnectionError, ssl.SSLError, EOFError):
            return Response("the connection ended")
        except TimeoutError:
            return Response("no response")

    def _read_response(self, is_head: bool) -> Response:
        line = self._read_line()
        if not line.startswith("HTTP/"):
            return Response(f"not a status line: {line:.100}")
        version, status, *_ = line.split(" ")
        response = Response(version, int(status))
        while line := self._read_line():
            name, _, value = line.partition(":")
            response.headers.setdefault(name.lower(), []).append(value.strip(" \t"))
        if is_head or response.status < 200 or response.status in (204, 304):
            return response
        if response.header("transfer-encoding") == "chunked":
            response.body = b"".join(self._read_chunks())
        elif length := response.header("content-length"):
            response.body = self._read_exactly(int(length))
        else:
            response.body = self.reader.read()
        if response.header("content-encoding") == "gzip":
            response.body = gzip.decompress(response.body)
        return response

    def _read_chunks(self) -> Iterator[bytes]:
        while size := int(self._read_line(), 16):
            yield self._read_exactly(size + 2)[:-2]
        self._read_line()

    def _read_line(self) -> str:
        line = self.reader.readline()
        if not line.endswith(b"\r\n"):
            raise EOFError
        return line[:-2].decode(errors="surrogateescape")

    def _read_exactly(self, count: int) -> bytes:
        data = self.reader.read(count)
        if len(data) < count:
            raise EOFError
        return data
