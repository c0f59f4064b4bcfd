"""Soak runs with full, hung and slow disks, cut links, skewed clocks, and clients, records and buckets that burden the members."""

import pytest

from Soak.soak_test import soak

pytestmark = [pytest.mark.full, pytest.mark.last]


def test_a_full_and_a_hung_disk(binaries):
    soak(binaries, "--steps", "4", "--restores", "1", "--only", "full_disk", "--only", "hung_disk")


def test_lasting_faults(binaries):
    soak(binaries, "--steps", "4", "--restores", "1",
         *(f"--only={name}" for name in ("cut_pair", "cut_one_way", "slow_disk", "skew_clocks", "split", "merge", "revert", "contend")))


def test_burdens(binaries):
    soak(binaries, "--steps", "3", "--restores", "1",
         *(f"--only={name}" for name in ("greedy_client", "huge_record", "misbehaving_bucket", "create_or_delete", "split", "merge")))


def test_a_rebuild_without_space(binaries):
    soak(binaries, "--steps", "2", "--restores", "1", "--only", "rebuild_without_space")
