"""Request bodies as people save them, and beyond the limits."""

import json

from Harness.checks import check

BYTES_MAX = 256 * 1024


def check_bodies(operation, send, status, new_body):
    """`send` takes bytes, and `new_body` returns a valid body that has not been sent."""
    def text():
        return json.dumps(new_body(), indent="\t", ensure_ascii=False)

    with check(f"{operation} accepts a BOM, CRLF and a body of 256 KiB"):
        send(text().encode("utf-8-sig")).ok(status)
        send(f"\n{text()}\n\n".replace("\n", "\r\n").encode()).ok(status)
        send(text().encode().ljust(BYTES_MAX)).ok(status)

    with check(f"{operation} rejects a larger, deeply nested, truncated, ambiguous or non-UTF-8 body"):
        send(text().encode().ljust(BYTES_MAX + 1)).error(413, naming=str(BYTES_MAX))
        first, value = next(iter(new_body().items()))
        for body in (b"[" * 100_000 + b"]" * 100_000, b'{"a":' * 40_000 + b"1" + b"}" * 40_000, text().encode()[:-2],
                     (text() * 2).encode(), text().encode("utf-16"), b'{"name": "Zo\xeb"}',
                     f'{{"{first}": {json.dumps(value)},{text()[1:]}'.encode()):
            send(body).error(400)
