"""Soak runs in which members crash during loads, restores, a recovery and changes to prescriptions."""

import pytest

from Soak.soak_test import soak

pytestmark = [pytest.mark.full, pytest.mark.last]


def test_loads_and_restores_under_crashes(binaries):
    soak(binaries, "--steps", "4", "--restores", "1", *(f"--only={name}" for name in ("load_beside", "restore_beside", "kill", "power_loss")))


def test_a_recovery_under_crashes(binaries):
    soak(binaries, "--steps", "2", "--restores", "1", *(f"--only={name}" for name in ("recover", "kill", "power_loss")))


def test_prescription_exceptions_under_crashes(binaries):
    soak(binaries, "--steps", "4", "--restores", "1", *(f"--only={name}" for name in ("disturb_prescriptions", "kill", "pause")))
