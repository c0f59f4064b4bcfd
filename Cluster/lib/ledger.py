"""Clients that count up records by compare-and-swap, with session tokens, and retry as a client should.

Each key's value is the number of writes to it. Its history is linearizable if every count is acknowledged once, and no
read returns less than a count that was acknowledged, or read, before the read began.
"""

import random
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any

import grpc

from . import processes, records

RETRIED = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)
PATIENCE = 90


class Ledger:
    """`connect` gives the client for the next attempt."""

    def __init__(self, connect: Callable[[], Any], keys: Sequence[bytes], writers: int = 3, pause: float = 0.02) -> None:
        self.connect, self.keys, self.pause = connect, keys, pause
        self.lock = threading.Lock()
        self.acknowledged: dict[bytes, dict[int, int]] = {key: {} for key in keys}  # count -> revision
        self.seen = dict.fromkeys(keys, 0)
        self.durations: list[tuple[float, float]] = []  # the end and the length of each write, retries included
        self.problems: list[str] = []
        self.errors: list[str] = []
        self.stopped = threading.Event()
        self.threads = [threading.Thread(target=self.work, args=(seed,), daemon=True) for seed in range(writers)]
        for thread in self.threads:
            thread.start()

    def retrying(self, method: str, fields: dict[str, Any]) -> Any:
        deadline = time.monotonic() + PATIENCE
        while True:
            try:
                return self.connect().records(method, fields, 10)
            except grpc.RpcError as error:
                if error.code() not in RETRIED or time.monotonic() > deadline:
                    raise
                self.errors.append(f"{method}: {error.details()}")
                time.sleep(0.01)

    def work(self, seed: int) -> None:
        chance = random.Random(seed)
        try:
            session, sequence = self.retrying("OpenSession", {"seconds": 3600})["session"], 0
            while not self.stopped.wait(self.pause):
                sequence += 1
                self.increment(chance.choice(self.keys), records.token(session, sequence, sequence - 1))
        except (grpc.RpcError, AssertionError) as error:
            self.problems.append(repr(error))

    def read(self, key: bytes) -> tuple[int, int]:
        """The count and its revision."""
        least = self.seen[key]
        record = self.retrying("Get", {"key": key})["record"]
        count = int(record["value"]) if record else 0
        assert count >= least, f"{key!r} reads {count} after {least}"
        with self.lock:
            self.seen[key] = max(self.seen[key], count)
        return count, record["mod_revision"] if record else 0

    def increment(self, key: bytes, token: dict[str, int]) -> None:
        began = time.monotonic()
        count, revision = self.read(key)
        write = records.put(key, b"%d" % (count + 1), conditions=[{"mod_revision": revision}])
        response = self.retrying("Write", {"writes": [write], "token": token})
        with self.lock:
            self.durations.append((time.monotonic(), time.monotonic() - began))
            if response["conflict"]:
                return
            assert count + 1 not in self.acknowledged[key], f"{key!r} was given {count + 1} twice"
            assert response["revision"] > revision, f"the revision of {key!r} has fallen"
            self.acknowledged[key][count + 1] = response["revision"]
            self.seen[key] = max(self.seen[key], count + 1)

    def wait_progress(self, writes: int = 10) -> None:
        wanted = len(self.durations) + writes
        processes.wait_until("more writes", lambda: self.problems or len(self.durations) >= wanted, PATIENCE)
        assert not self.problems, self.problems

    def longest_since(self, moment: float) -> float:
        """The longest read and write, in seconds, that ended after a time of `time.monotonic`."""
        return max(length for end, length in self.durations if end > moment)

    def finish(self) -> None:
        """Stops the clients. Every acknowledged write, and no other, must be in the history, at its revision."""
        self.stopped.set()
        assert not processes.join_all(self.threads, PATIENCE)
        assert not self.problems, self.problems
        for key, revisions in self.acknowledged.items():
            assert sorted(revisions) == list(range(1, self.read(key)[0] + 1)), (key, sorted(revisions))
            stored: list[int] = []
            # By revision, because a continuation is valid in one cluster only.
            while page := self.retrying("History", {"key": key, "revision": stored[-1] - 1 if stored else 0})["versions"]:
                stored += [version["record"]["mod_revision"] for version in page]
            assert stored == sorted(revisions.values(), reverse=True), (key, stored, revisions)
