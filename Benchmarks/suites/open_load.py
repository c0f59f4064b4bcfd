"""HTTP/1.1 over TLS at a fixed rate, spread over the members as a load balancer would.

A request is due at a fixed time whatever became of the earlier ones, and its latency counts from then: it includes
the wait for a free connection and all retries. Requests must be safe to repeat.
"""

import select
import selectors
import ssl
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from queue import SimpleQueue
from typing import Self

from lib.cluster import ClusterError

from .http_load import RESPONSE_SECONDS_MAX, Connection, Response

# To each member. While all are busy, due requests wait in the generator.
CONNECTIONS = 32
RETRIED_STATUSES = (408, 429, 503, 504)
RETRY_SECONDS = 0.1
PROBE_SECONDS = 0.25

# Seconds from the start, and what the sending thread calls then. It must return at once.
Event = tuple[float, Callable[[], object]]


@dataclass
class Target:
    ports: Sequence[int]
    tls: ssl.SSLContext | None
    is_healthy: Callable[[int], bool]
    """Asked before a port's lost connections are replaced."""


@dataclass
class Run:
    responses: list[Response] = field(default_factory=list)
    """In the order of the requests."""
    lateness: list[float] = field(default_factory=list)
    """The seconds after which the generator noticed that each request was due."""
    retries: Counter[str] = field(default_factory=Counter)
    """By cause."""
    seconds: float = 0


class Sender:
    """Connects when it is entered, so that a measurement can leave out the handshakes."""

    def __init__(self, target: Target, connections: int = CONNECTIONS) -> None:
        self.target, self.connections = target, connections
        self.selector = selectors.EpollSelector()
        self.idle: deque[Connection] = deque()
        self.in_flight: dict[Connection, int] = {}
        # The reconnecting thread takes ports from `lost`, and hands connections back in `opened`.
        self.lost: SimpleQueue[int] = SimpleQueue()
        self.opened: SimpleQueue[Connection] = SimpleQueue()
        self.closed = threading.Event()
        self.reconnecting = threading.Thread(target=self._reconnect, daemon=True)

    def __enter__(self) -> Self:
        for _ in range(self.connections):
            for port in self.target.ports:
                self._adopt(Connection(port, self.target.tls))
        self.reconnecting.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.closed.set()
        self.reconnecting.join()
        while not self.opened.empty():
            self.opened.get().close()
        for connection in (*self.idle, *self.in_flight):
            connection.close()
        self.selector.close()

    def send(self, requests: Sequence[bytes], rate: float, events: Sequence[Event] = ()) -> Run:
        """Returns once every request has a response that is not retried, and every event has happened."""
        run, responses = Run(), dict[int, Response]()
        coming = deque(sorted(events, key=lambda event: event[0]))
        due: deque[int] = deque()
        backing_off: deque[tuple[float, int]] = deque()
        failing_since: dict[int, float] = {}
        began, progress = time.perf_counter(), 0.0

        def retry(index: int, cause: str) -> None:
            now = time.perf_counter() - began
            if now - failing_since.setdefault(index, now) > RESPONSE_SECONDS_MAX:
                raise ClusterError(f"{requests[index].splitlines()[0].decode()} still fails after "
                                   f"{RESPONSE_SECONDS_MAX} s: {cause}")
            run.retries[cause.partition(",")[0]] += 1
            backing_off.append((now + RETRY_SECONDS, index))

        def drop(connection: Connection, error: Exception) -> None:
            self.selector.unregister(connection.socket)
            connection.close()
            self.lost.put(connection.port)
            if connection in self.in_flight:
                retry(self.in_flight.pop(connection), f"connection lost, {error}")
            else:
                self.idle.remove(connection)

        while len(responses) < len(requests) or coming:
            now = time.perf_counter() - began
            while coming and coming[0][0] <= now:
                coming.popleft()[1]()
            while backing_off and backing_off[0][0] <= now:
                due.appendleft(backing_off.popleft()[1])
            while (index := len(run.lateness)) < len(requests) and index / rate <= now:
                run.lateness.append(now - index / rate)
                due.append(index)
            while not self.opened.empty():
                self._adopt(self.opened.get())
            if not due and not self.in_flight:
                progress = now
            elif now - progress > RESPONSE_SECONDS_MAX:
                raise ClusterError(f"no response within {RESPONSE_SECONDS_MAX} s")
            while due and self.idle:
                connection = self.idle.popleft()
                self.in_flight[connection] = index = due.popleft()
                try:
                    connection.send(requests[index])
                except OSError as error:
                    drop(connection, error)

            wake = min(now + PROBE_SECONDS, *(queue[0][0] for queue in (coming, backing_off) if queue),
                       len(run.lateness) / rate if len(run.lateness) < len(requests) else float("inf"))
            # epoll rounds its timeout up to a millisecond, which would add to every latency. select does not.
            select.select([self.selector], [], [], max(0, began + wake - time.perf_counter()))
            for key, _ in self.selector.select(0):
                try:
                    response = key.data.receive()
                except ssl.SSLWantReadError:  # Part of a TLS record, or a session ticket.
                    continue
                except OSError as error:
                    drop(key.data, error)
                    continue
                if response is None:
                    continue
                if key.data not in self.in_flight:
                    raise ClusterError(f"a response without a request: {response.status}, {response.body[:300]!r}")
                index, progress = self.in_flight.pop(key.data), time.perf_counter() - began
                self.idle.append(key.data)
                if response.status in RETRIED_STATUSES:
                    retry(index, f"status {response.status}, {response.body[:300]!r}")
                else:
                    responses[index] = Response(response.status, response.body, progress - index / rate)
        run.responses, run.seconds = [responses[index] for index in range(len(requests))], time.perf_counter() - began
        return run

    def _adopt(self, connection: Connection) -> None:
        connection.socket.setblocking(False)
        self.selector.register(connection.socket, selectors.EVENT_READ, connection)
        self.idle.append(connection)

    def _reconnect(self) -> None:
        missing: Counter[int] = Counter()
        while not self.closed.wait(PROBE_SECONDS):
            while not self.lost.empty():
                missing[self.lost.get()] += 1
            for port in filter(self.target.is_healthy, +missing):
                try:
                    while missing[port]:
                        self.opened.put(Connection(port, self.target.tls))
                        missing[port] -= 1
                except OSError:  # The member has failed since its health check; the next probe tries again.
                    continue
