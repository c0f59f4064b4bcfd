"""A standby that follows the archive throughout a run, and is promoted after it."""

from typing import TYPE_CHECKING

from lib import processes
from lib.secured import SecuredCluster

from .waiting import Failure

if TYPE_CHECKING:
    from .world import World


class Standby:
    def __init__(self, world: "World") -> None:
        """Starts one member and its follower."""
        self.world, self.log = world, world.folder / "standby" / "follower.log"
        self.cluster = cluster = SecuredCluster(world.folder / "standby", world.binaries, tls=False, nodes=1, flags=["--disk-reserve-bytes", "0"])
        cluster.start()
        cluster.wait_serving()
        self.root = cluster.ctl("root")
        if world.documents:
            self.root.ok("settings", "set", "document-bucket", world.documents.restore_options()[1], *cluster.connection)
        cluster.enable_access_control({}, "writes", limits=False, two_person=False)
        self.options = ["--identity", world.identity, *world.trust[2:], *cluster.connection, "--credentials", cluster.credentials_file("root"), "--timeout", 60]
        self.following = ["standby", "follow", world.trust[1], "--copy", cluster.folder / "copy", *self.options]
        self.follower = processes.start_owned(self.root.command(*self.following), self.log)

    def promote(self) -> str:
        """Returns its warnings. Raises if the follower has not kept every group current."""
        if self.follower.poll() is not None:
            raise Failure(f"the standby's follower exited with {self.follower.returncode}: {self.log.read_text()[-2000:]}")
        self.follower.kill()
        self.follower.wait()
        self.root.ok(*self.following, "--once")
        warnings = self.root.ok("standby", "promote", "--rehearsal", "--new-repository", self.cluster.folder / "own", *self.options).stderr
        loads = [name for line in self.log.read_text().splitlines() if "loaded as of" in line for name in line.rpartition(": ")[2].split(", ")]
        # Only a break in the archive excuses that, and no fault of a run may cause one.
        if "restored in full" in warnings or loads.count("default") != 1:
            raise Failure(f"the standby has loaded {loads}, and its promotion says: {warnings}")
        self.world.log(f"promoted the standby, which had loaded {len(loads)} groups")
        return warnings
