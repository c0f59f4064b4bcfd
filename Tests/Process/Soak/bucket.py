"""The documents' bucket, behind a proxy that can misbehave."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from lib import s3
from lib.s3_proxy import Forwarder, Proxy

# The response to every request. A silent bucket sends none.
MOODS = {"silence": None, "SlowDown": (503, b"<Error><Code>SlowDown</Code></Error>"),
         "AccessDenied": (403, b"<Error><Code>AccessDenied</Code></Error>")}


class Bucket(Proxy):
    # Python's default of 5 drops connections.
    request_queue_size = 1_024

    def __init__(self, server: s3.Server) -> None:
        self.mood: str | None = None
        self.mistreated, self.recovers = 0, threading.Event()
        super().__init__(server)
        self.RequestHandlerClass = _Handler

    @contextmanager
    def misbehaving(self, mood: str) -> Iterator[None]:
        self.mistreated, self.recovers, self.mood = 0, threading.Event(), mood
        try:
            yield
        finally:
            self.mood = None
            self.recovers.set()


class _Handler(Forwarder):
    server: Any

    def misbehave(self) -> None:
        bucket = self.server
        recovers, mood = bucket.recovers, bucket.mood
        if not mood:
            self.forward()
            return
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        bucket.mistreated += 1
        if response := MOODS[mood]:
            self.respond(*response)
        else:
            recovers.wait()

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = misbehave
