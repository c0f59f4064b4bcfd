"""Sends each request to both servers, and collects the differences between their responses."""

import re
from collections import Counter, defaultdict
from dataclasses import replace
from typing import Any
from urllib.parse import unquote, urlsplit

import grpc
from lib import etcd
from Parity.equivalence import HTTP_DATE, Equivalence
from Parity.notices import has_notice, have_same_size, without_notices, without_size
from Parity.servers import Server, Site
from Parity.wire import SECONDS, Connection, Request, Response

CAUSES_SHOWN = 40


class Pair:
    def __init__(self, site: Site) -> None:
        self.site, self.equivalence = site, Equivalence()
        self.tls = site.old.tls
        # By the purpose of the port.
        self.connections: dict[str, list[Connection]] = {}
        # The first example of each cause, and how often it occurred in each kind of request.
        self.examples: dict[str, str] = {}
        self.causes: dict[str, Counter[str]] = defaultdict(Counter)
        # Of the old server, by kind of request.
        self.statuses: dict[str, Counter[int | str]] = defaultdict(Counter)
        # The NHS numbers of PDS updates that named a list item by an id which each server made.
        self.patched_differently: set[str] = set()
        # The request IDs of conditional reads that only the old server answered with 304, because it had no notice.
        self.not_modified: set[str] = set()

    def close(self) -> None:
        for port in list(self.connections):
            self._disconnect(port)

    def connect(self, server: Server, port: str = "FHIR") -> Connection:
        return Connection(server.nodes[0].ports[port], self.tls)

    def _disconnect(self, port: str) -> None:
        for connection in self.connections.pop(port):
            connection.close()

    def exchange(self, kind: str, request: Request, caller: str = "", port: str = "FHIR") -> Response:
        """Returns the old server's response. The request names that server's ids."""
        olds, news = self._send(kind, request, port)
        self.statuses[kind][olds[-1].status] += 1
        if olds[-1].status == 304 and has_notice(news[-1]):
            self.not_modified.add(olds[-1].header("x-request-id"))
        # A notice in the body shows only as its size.
        if request.method == "HEAD" and olds[-1].status == news[-1].status == 200 and not have_same_size(olds[-1], news[-1]):
            whole = self._send(kind, replace(request, method="GET"), port)[1][-1]
            if has_notice(whole) and have_same_size(whole, news[-1]):
                olds, news = ([without_size(each) for each in side] for side in (olds, news))
        headers = [(name, value[:80]) for name, value in request.headers]
        self.compare_responses(kind, olds, news, f"{caller}: {request.method} {request.target[:400]} {headers} {request.body!r:.400}")
        return olds[-1]

    def _send(self, kind: str, request: Request, port: str) -> tuple[list[Response], list[Response]]:
        translate = self.equivalence.translate
        translated = replace(request, target=translate(request.target), headers=[(name, translate(value)) for name, value in request.headers],
                             body=request.body and translate(request.body.decode("latin-1")).encode("latin-1"))
        if port not in self.connections:
            self.connections[port] = [self.connect(server, port) for server in self.site.servers]
        self.equivalence.begin_exchange()
        for connection, each in zip(self.connections[port], (request, translated), strict=True):
            connection.send(each.encode())
        olds, news = (self._receive(connection, request.method == "HEAD") for connection in self.connections[port])
        if olds[-1].is_last or any(value.strip() == "close" for _, value in request.headers):
            self._disconnect(port)
        elif news[-1].is_last:
            self.note(f"{kind}: the connection ends", f"{request.method} {request.target[:400]}")
            self._disconnect(port)
        if translated.body != request.body and olds[-1].status == 200:
            self.patched_differently.update(re.findall(r"^/personal-demographics/.*/(\d{10})", unquote(urlsplit(request.target).path)))
        return olds, news

    @staticmethod
    def _receive(connection: Connection, is_head: bool) -> list[Response]:
        responses = [connection.receive(is_head)]
        while responses[-1].status == 100:
            responses.append(connection.receive(is_head))
        return responses

    def call(self, kind: str, path: str, body: bytes, metadata: list[tuple[str, str]], message: str) -> None:
        """A gRPC call whose response is a `message`."""
        self.equivalence.begin_exchange()
        calls = [server.client().channel.unary_unary(path).future(body, SECONDS, metadata) for server in self.site.servers]
        old, new = (self._outcome(call, message) for call in calls)
        self.statuses[kind][calls[0].code().name] += 1
        self.compare(f"{kind}: response", old, new, f"{path} {body!r:.400} {metadata}")

    @staticmethod
    def _outcome(call: Any, message: str) -> str:
        result = etcd.decode(message, call.result()) if call.code() == grpc.StatusCode.OK else call.details()
        return repr((call.code().name, result, sorted(call.initial_metadata()), sorted(call.trailing_metadata())))

    def compare_responses(self, kind: str, olds: list[Response], news: list[Response], request: str) -> None:
        if len(olds) == len(news):
            olds, news = map(list, zip(*map(without_notices, olds, news), strict=True))
        old_lines, new_lines = ([f"{each.version} {each.status or ''}".strip() for each in side] for side in (olds, news))
        if old_lines != new_lines:
            self.note(f"{kind}: {', '.join(old_lines)} became {', '.join(new_lines)}",
                      f"{request}\nold {olds[-1].body!r:.400}\nnew {news[-1].body!r:.400}")
            return
        for old, new in zip(olds, news, strict=True):
            is_same = self.compare(f"{kind}: body of {old.status}", old.body.decode("latin-1"), new.body.decode("latin-1"), request)
            for name in sorted(old.headers.keys() | new.headers.keys()):
                if is_same or name != "content-length":
                    self.compare(f"header {name}", self._header(old, name), self._header(new, name), request, kind)

    @staticmethod
    def _header(response: Response, name: str) -> str:
        values = "\n".join(response.headers.get(name, ["(absent)"]))
        if name == "date":
            return re.sub(HTTP_DATE, "(a date)", values)
        # Other ids and times compress differently.
        if name == "content-length" and response.header("content-encoding") == "gzip":
            return re.sub(r"\d+", "(a length)", values)
        return values

    def compare(self, cause: str, old: str, new: str, context: str, kind: str = "") -> bool:
        if difference := self.equivalence.difference(old, new):
            self.note(cause, f"{context}\n{difference}", kind)
        return not difference

    def note(self, cause: str, example: str, kind: str = "") -> None:
        self.causes[cause][kind] += 1
        self.examples.setdefault(cause, example)

    def assert_no_difference(self) -> None:
        """Lists the causes in the order in which they first occurred."""
        if self.causes:
            report = "\n\n".join(f"== {cause}: {kinds.total()} times {'; '.join(kinds):.600}\n{self.examples[cause]}"
                                 for cause, kinds in list(self.causes.items())[:CAUSES_SHOWN])
            raise AssertionError(f"the builds differ in {len(self.causes)} ways:\n\n{report.encode(errors='backslashreplace').decode()}")
