"""An OTLP/HTTP receiver on loopback that keeps the spans it gets."""

import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from .cluster import HOST


def _attributes(holder: dict[str, Any]) -> dict[str, str]:
    return {item["key"]: next(iter(item["value"].values())) for item in holder["attributes"]}


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: "Receiver"

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        status, response = self.server.response if self.path == "/v1/traces" else (404, b"")
        if status != 200:
            self.server.refused.append((status, hash(body)))
        else:
            self.server.spans += [
                span | {"attributes": _attributes(member["resource"]) | _attributes(span)}
                for member in json.loads(body)["resourceSpans"] for scope in member["scopeSpans"] for span in scope["spans"]]
        self.send_response(status)
        self.send_header("Content-Length", str(len(response)))
        if status == 429:
            self.send_header("Retry-After", "3600")
        self.end_headers()
        self.wfile.write(response)

    def log_message(self, *_: object) -> None:
        pass


class Receiver(ThreadingHTTPServer):
    """A span's `attributes` become one dictionary, with those of its resource."""

    def __init__(self, certificate: tuple[Path, Path] | None = None) -> None:
        super().__init__((HOST, 0), _Handler)
        self.spans: list[dict[str, Any]] = []
        self.response = (200, b"{}")
        self.refused: list[tuple[int, int]] = []
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*certificate)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if certificate else 'http'}://{HOST}:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_: object) -> None:
        """A member that is killed drops its connection."""
