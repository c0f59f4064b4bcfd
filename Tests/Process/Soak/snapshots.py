"""A client that holds a snapshot while it reads one partition after another, through faults, splits and compactions."""

from typing import TYPE_CHECKING, Any

from lib import etcd

from .client import PARTITIONS, blank
from .connections import Unexpected
from .model import SKEW_MAX, Read, Version, now
from .money import check_total, is_account
from .timing import REQUEST_SECONDS, SNAPSHOT_PAUSE_SECONDS, SNAPSHOT_SECONDS

if TYPE_CHECKING:
    from .workload import Workload

ENDED = "spine: the snapshot has ended"


def read_at_a_snapshot(workload: "Workload") -> None:
    """The history gets one read, which lasts as long as the request that opened the snapshot."""
    def page(key: bytes, end: bytes) -> Any:
        request = {"snapshot": snapshot, "range": {"key": key, "range_end": end}}
        return workload.call("a read at a snapshot", lambda client: client.records("ReadSnapshot", request, REQUEST_SECONDS)["range"])

    history, sent, found = workload.history, now(), []
    snapshot = workload.call_once(lambda client: client.records("OpenSnapshot", {"seconds": SNAPSHOT_SECONDS}, REQUEST_SECONDS)["snapshot"])
    opened = now()
    try:
        for partition in workload.chance.sample(PARTITIONS, len(PARTITIONS)):
            workload.stops_clients.wait(SNAPSHOT_PAUSE_SECONDS)
            key = partition.encode()
            while key:
                response = page(key, etcd.prefix_end(partition.encode()))
                found += response["records"]
                key = response["next_key"]
    except Unexpected as error:
        may_end = now() + SKEW_MAX > sent + SNAPSHOT_SECONDS * 1e6 or any(revert.returned > sent for revert in history.reverts)
        if not (may_end and ENDED in str(error)):
            raise
    else:
        check_total(found)
        present = {record["key"].decode(): Version(record["mod_revision"], record["value"].decode())
                   for record in found if not is_account(record["key"])}
        history.add_read(Read(blank(PARTITIONS) | present, sent, opened))
    workload.call("the end of a snapshot", lambda client: client.records("CloseSnapshot", {"snapshot": snapshot}, REQUEST_SECONDS))
