"""Conversations that show how a server frames HTTP/1.x and when it closes a connection."""

import time
from contextlib import closing
from enum import Enum, auto

from Parity.pair import Pair
from Parity.wire import AUTHORITY, Connection, Response, chunked

BODY_BYTES_MAX, HEAD_BYTES_MAX = 16 << 20, 80 << 10
BODY = b'{"resourceType": "Basic", "id": "b", "code": {"text": "Framing"}}'
PROBE = f"GET /fhir/metadata?mode=terminology HTTP/1.1\r\nHost: {AUTHORITY}\r\n\r\n".encode()


class Step(Enum):
    """Any other step is bytes to send."""

    READ = auto()
    READ_AFTER_HEAD = auto()
    # The next bytes arrive in another read.
    PAUSE = auto()
    HALF_CLOSE = auto()
    # Ends without a probe.
    STOP = auto()


READ, READ_AFTER_HEAD, PAUSE, HALF_CLOSE, STOP = Step
Steps = list[bytes | Step]


def conversations(token: str, is_tls: bool) -> dict[str, Steps]:
    """`Basic/b` must exist."""
    host, credentials = f"Host: {AUTHORITY}\r\n".encode(), f"Authorization: Bearer {token}\r\n".encode()

    def head(*fields: bytes, line: bytes = b"GET /fhir/Basic/b HTTP/1.1") -> bytes:
        return line + b"\r\n" + host + credentials + b"".join(field + b"\r\n" for field in fields) + b"\r\n"

    def put(*fields: bytes, path: bytes = b"/fhir/Basic/b", version: bytes = b"1.1") -> bytes:
        return head(b"Content-Type: application/fhir+json", *fields, line=b"PUT %s HTTP/%s" % (path, version))

    def line(text: bytes) -> Steps:
        return [head(line=text), READ]

    def field(text: bytes) -> Steps:
        return [head(text), READ]

    get, length, in_chunks = head(), b"Content-Length: %d" % len(BODY), b"Transfer-Encoding: chunked"
    expect, close, old = b"Expect: 100-continue", b"Connection: close", b"GET /fhir/Basic/b HTTP/1.0"
    refused, large = b"/fhir/Nonsense/b", bytes(BODY_BYTES_MAX + 1)
    found: dict[str, Steps] = {
        "one request": [get, READ],
        "a request in small pieces": [step for start in range(0, len(get), 90) for step in (get[start:start + 90], PAUSE)] + [READ],
        "the end of the head in two pieces": [get[:-1], PAUSE, get[-1:], READ],
        "HEAD, then GET": [head(line=b"HEAD /fhir/Basic/b HTTP/1.1") + get, READ_AFTER_HEAD, READ],
        "HEAD of an error": [head(line=b"HEAD /fhir/Basic/none HTTP/1.1"), READ_AFTER_HEAD],
        "304, then GET": [head(b"If-None-Match: *") + get, READ, READ],
        "204, then GET": [head(line=b"DELETE /fhir/Basic/none HTTP/1.1") + get, READ, READ],
        "HTTP/1.0": line(old),
        "HTTP/1.0 without Host": [old + b"\r\n" + credentials + b"\r\n", READ],
        "HTTP/1.0 with keep-alive": [head(b"Connection: keep-alive", line=old), READ],
        "HTTP/1.0 with Expect": [put(length, expect, version=b"1.0") + BODY, READ],
        "HTTP/1.0 with chunks": [put(in_chunks, version=b"1.0") + chunked(BODY, 20), READ],
        "HTTP/1.1 without Host": [get.replace(host, b""), READ],
        "two Host headers": field(b"Host: other.example"),
        "pipelined reads": [get * 20, *[READ] * 20],
        "a pipelined read sees the write before it": [get + put(length) + BODY + get, READ, READ, READ],
        "a malformed request in a pipeline": [get + b"hello\r\n\r\n", READ, READ],
        "a request after Connection: close": [head(close) + get, READ, READ],
        "Connection: close": [head(close), READ, READ],
        "Connection: Close": field(b"Connection: Close"),
        "Connection: close in a list": field(b"Connection: TE, close"),
        # After this response, 0.4.0 neither serves nor closes the connection.
        "an upgrade to h2c": [head(b"Connection: Upgrade, HTTP2-Settings", b"Upgrade: h2c", b"HTTP2-Settings: AAMAAABk"), READ, STOP],
        "a body after a pause": [put(length), PAUSE, BODY[:9], PAUSE, BODY[9:], READ],
        "a write without a length": [put(), READ],
        "an empty body": [put(b"Content-Length: 0"), READ],
        "an empty line between requests": [put(length) + BODY + b"\r\n" + get, READ, READ],
        "chunks": [put(in_chunks) + chunked(BODY, 7), READ],
        "chunks after pauses": [put(in_chunks), PAUSE, chunked(BODY, 30)[:3], PAUSE, chunked(BODY, 30)[3:] + get, READ, READ],
        "a chunk extension and a trailer": [put(in_chunks) + b"%X;a=b\r\n%s\r\n0\r\nA: b\r\n\r\n" % (len(BODY), BODY), READ],
        "no chunks": [put(in_chunks) + b"0\r\n\r\n", READ],
        "a bad chunk size": [put(in_chunks) + b"x\r\n", READ],
        "a chunk size that overflows": [put(in_chunks) + b"f" * 17 + b"\r\n", READ],
        "a chunk that is too long": [put(in_chunks) + b"2\r\nabc\r\n0\r\n\r\n", READ],
        "chunks and a length": [put(in_chunks, length) + chunked(BODY, 30), READ],
        "another transfer coding": [put(b"Transfer-Encoding: gzip"), READ],
        "two equal lengths": [put(length, length) + BODY, READ],
        "two different lengths": [put(length, b"Content-Length: 1") + BODY, READ],
        **{f"the length {text}": [put(b"Content-Length: " + text.encode()), READ] for text in ("x", "-1", "+1", "1, 1", "9" * 19, "9" * 30)},
        "100-continue": [put(length, expect), READ, BODY, READ],
        "100-continue with chunks": [put(in_chunks, expect), READ, chunked(BODY, 30), READ],
        "100-continue without waiting": [put(length, expect) + BODY, READ, READ],
        "100-continue behind a read": [get + put(length, expect), READ, READ, BODY, READ],
        "100-continue for a refused request": [put(length, expect, path=refused), READ],
        "100-continue for a body that is too large": [put(b"Content-Length: %d" % len(large), expect), READ],
        "100-continue without a body": field(expect),
        "another expectation": [put(length, b"Expect: something"), READ],
        "an unread body, then a request": [put(length, path=refused) + BODY + get, READ, READ],
        "an unread body that follows the response": [put(length, path=refused), READ, BODY + get, READ],
        "an unread body that looks like a request": [put(b"Content-Length: %d" % len(get), path=refused) + get, READ],
        "unread chunks, then a request": [put(in_chunks, path=refused) + chunked(BODY, 7) + get, READ, READ],
        "a long unread body, then a request": [put(b"Content-Length: 1000000", path=refused) + bytes(1_000_000) + get, READ, READ],
        "a read with a body": [head(length) + BODY + get, READ, READ],
        "a body at the limit": [put(b"Content-Length: %d" % BODY_BYTES_MAX) + BODY.ljust(BODY_BYTES_MAX), READ],
        "a body that is too large": [put(b"Content-Length: %d" % len(large), close) + large, READ],
        "chunks that are too large": [put(in_chunks, close) + chunked(large, 1 << 20), READ],
        "a long header": field(b"Cookie: " + b"a" * (HEAD_BYTES_MAX - 2000)),
        "a header that is too long": field(b"Cookie: " + b"a" * HEAD_BYTES_MAX),
        "headers that are too long together": [head(*[b"A: " + b"a" * 1000] * 90), READ],
        "many headers": [head(*[b"A: b"] * 990), READ],
        "too many headers": [head(*[b"A: b"] * 1001), READ],
        "a long URL": line(b"GET /fhir/Basic?_summary=count&code=" + b"a" * 30_000 + b" HTTP/1.1"),
        "a URL that is too long": line(b"GET /fhir/Basic?code=" + b"a" * HEAD_BYTES_MAX + b" HTTP/1.1"),
        "Latin-1 in an ignored header": field(b"User-Agent: \xdc"),
        "Latin-1 in a header that is used": field(b"If-None-Match: \xdc"),
        "Latin-1 in a header's name": field(b"\xdc: a"),
        "Latin-1 in the URL": line(b"GET /fhir/Basic?code=\xdc HTTP/1.1"),
        "UTF-8 in the URL": line("GET /fhir/Basic?code=Ü HTTP/1.1".encode()),
        "a zero byte in a header": field(b"A: b\0c"),
        "a carriage return in a header": field(b"A: b\rc"),
        "a space in a header's name": field(b"A b: c"),
        "a space before the colon": field(b"A : b"),
        "a header without a colon": field(b"A"),
        "a header without a name": field(b": a"),
        "a header without a value": field(b"A:"),
        "a folded header": field(b"Accept: text/plain,\r\n application/fhir+xml"),
        "bare line feeds": [get.replace(b"\r\n", b"\n"), READ],
        "an absolute target": line(b"GET http://other.example:81/fhir/Basic?_id=b HTTP/1.1"),
        "an absolute target without a path": line(b"GET http://other.example HTTP/1.1"),
        "an asterisk as the target": line(b"OPTIONS * HTTP/1.1"),
        "a target without a slash": line(b"GET fhir/Basic/b HTTP/1.1"),
        "a fragment": line(b"GET /fhir/Basic/b#c HTTP/1.1"),
        "a space in the URL": line(b"GET /fhir/Basic?code=a b HTTP/1.1"),
        "a method in lower case": line(b"get /fhir/Basic/b HTTP/1.1"),
        "an unknown method": line(b"BREW /fhir/Basic/b HTTP/1.1"),
        "a method of WebDAV": line(b"PROPFIND /fhir/Basic/b HTTP/1.1"),
        "HTTP/1.2": line(b"GET /fhir/Basic/b HTTP/1.2"),
        "HTTP/2.0 in a request line": line(b"GET /fhir/Basic/b HTTP/2.0"),
        "no version": line(b"GET /fhir/Basic/b"),
        "no HTTP": [b"hello\r\n\r\n", READ]}
    # TLS treats the end of a connection without its own notice as an error. A read that is slow after a half-close is
    # cancelled, so these are writes.
    return found if is_tls else found | {
        "a half-close without a request": [HALF_CLOSE, READ],
        "a half-close after a request": [put(length) + BODY, HALF_CLOSE, READ],
        "a half-close after two requests": [(put(length) + BODY) * 2, HALF_CLOSE, READ, READ],
        "a half-close within the head": [get[:-10], HALF_CLOSE, READ],
        "a half-close within the body": [put(length) + BODY[:9], PAUSE, HALF_CLOSE, READ],
        "a half-close within a chunk": [put(in_chunks) + b"20\r\nabc", PAUSE, HALF_CLOSE, READ]}


def _converse(connection: Connection, steps: Steps) -> list[Response]:
    """A last request shows whether the connection still serves. How it is refused does not count."""
    responses = []
    for step in steps:
        if isinstance(step, bytes):
            connection.send(step)
        elif step is PAUSE:
            time.sleep(0.03)
        elif step is STOP:
            return responses
        elif step is HALF_CLOSE:
            connection.half_close()
        else:
            responses.append(connection.receive(step is READ_AFTER_HEAD))
            if not responses[-1].status:
                return responses
    # 0.4.0 may say that it will close, and leave that to the client.
    if responses[-1].is_last:
        return [*responses, Response("no longer serving")]
    connection.send(PROBE)
    return [*responses, Response("still serving" if connection.receive().status == 200 else "no longer serving")]


def compare(pair: Pair, name: str, steps: Steps) -> list[Response]:
    """Returns the old server's responses."""
    pair.equivalence.begin_exchange()
    sides = []
    for server in pair.site.servers:
        with closing(pair.connect(server)) as connection:
            sides.append(_converse(connection, steps))
    pair.compare_responses(name, *sides, name)
    return sides[0]
