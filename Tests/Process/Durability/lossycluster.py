"""A cluster whose members each have a disk of their own on which the power can fail."""

import signal

from Durability import lossyfs
from lib.cluster import LocalCluster

SYNC_DELAY_US = 300  # about that of a good solid-state disk


class LossyCluster(LocalCluster):
    """Mount before `start`. chance: draws what each loss of power takes."""

    def __init__(self, folder, server, chance, nodes=3, **options):
        self.disks = {name: lossyfs.Disk(folder / name / "disk")
                      for name in (f"n{i + 1}" for i in range(nodes))}
        self.chance = chance
        super().__init__(folder, server, nodes,
                         data_root=lambda node: self.disks[node.name].mount_point, **options)

    def mount(self, only=None):
        """The disks that are not mounted (of `only`)."""
        for node in only or self.nodes:
            disk = self.disks[node.name]
            if disk.process is None:
                disk.mount(self.chance.randrange(1 << 32), sync_delay_us=SYNC_DELAY_US,
                           sync_names_too=self.is_etcd)

    def power_loss(self, only=None):
        """Of these nodes at once; returns what the disks say they kept and lost."""
        chosen = only or self.nodes
        for node in chosen:
            self.disks[node.name].cut_power()
        self.kill(chosen)
        return [self.disks[node.name].unmount() for node in chosen]

    def lie_about_sync(self):
        """From now on the disks acknowledge syncs and nothing becomes durable.

        The disks are paused so that all switch at the same instant. A later power loss then leaves
        what a power loss at this instant could have left: a valid cluster without the later writes.
        """
        for disk in self.disks.values():
            disk.process.send_signal(signal.SIGSTOP)
        for disk in self.disks.values():
            disk.lie_about_sync()
        for disk in self.disks.values():
            disk.process.send_signal(signal.SIGCONT)

    def end(self):
        self.kill()
        for disk in self.disks.values():
            disk.detach()
