"""Runs programs on a server and a reference, and shrinks a program that shows a difference."""

import secrets
import tempfile
from pathlib import Path

from Differential import program as programs
from Differential.auth_kind import Auth
from Differential.bad_kind import Bad
from Differential.kv_kind import KV
from Differential.lease_kind import Lease
from Differential.pair import Pair
from Differential.shrink import Shrinker
from Differential.status_kind import Status
from Differential.watch_kind import Watch

SHARES = {"kv": 100, "bad": 12, "status": 5, "lease": 30, "watch": 25, "auth": 1}
# The kinds of operation that share programs.
DATA, AUTH = "kv,lease,watch,bad,status", "auth"
OPERATIONS = 1000
AUTH_OPERATIONS = 300  # fewer, because passwords are slow
SHRINK_SECONDS = 60


def kinds_of(names):
    """The kinds of operation of a list of names, each with its share."""
    made = {"kv": lambda: KV(leases="lease" in names), "bad": Bad, "status": Status,
            "lease": Lease, "watch": Watch, "auth": Auth}
    return [(made[name](), SHARES[name]) for name in names]


def operations_of(kinds):
    """The usual length of a drawn program."""
    return AUTH_OPERATIONS if kinds == AUTH else OPERATIONS


class Differs(AssertionError):
    """`file` holds the shortest program that shows the difference."""

    def __init__(self, message, file):
        super().__init__(message)
        self.file = file


class Run:
    """One server beside one reference. `kinds` is a list with commas. The servers end with the `with` block."""

    def __init__(self, folder, server, reference, version, kinds, shrink_seconds=SHRINK_SECONDS):
        self.version, self.shrink_seconds = version, shrink_seconds
        self.kinds = kinds_of(kinds.split(","))
        self.pair = Pair(folder, reference, server, version, [KV(), *(kind for kind, _ in self.kinds)])
        self.command = f"/usr/bin/python3 Tests/Process/Differential/replay.py --server {server} --beside {version} --kinds {kinds}"

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.pair.stop()

    def differs(self, program):
        """The first difference, or None. Empties the running servers if it can, which is faster than new ones."""
        self.pair.begin()
        return self.pair.run(program)

    def expect_same(self, program, options=""):
        """On new servers. `options` make replay.py draw this program again."""
        self.pair.start()
        found = self.pair.run(program)
        if found is None:
            return
        print(f"differs at operation {found.at}; looking for a shorter program", flush=True)
        shrinker = Shrinker(self.differs, self.shrink_seconds)
        short, last = shrinker.shrink(program, found)
        file = Path(tempfile.gettempdir()) / f"differs-{secrets.token_hex(4)}.program"
        file.write_text(programs.written(short) + "\n")
        raise Differs(
            f"beside etcd {self.version}: {last}\nshortest of {shrinker.tries} programs "
            f"({file}):\n{programs.written(short)[:6000]}\nagain: {self.command} --program {file}"
            + (f"\n   or: {self.command} {options}" if options else ""), file)

    def seed(self, seed, operations):
        self.expect_same(programs.draw(seed, operations, self.kinds), f"--seed {seed} --operations {operations}")
