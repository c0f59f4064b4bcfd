"""Soak runs with every action, from a new seed each time."""

import pytest
from lib import s3

from Soak.soak_test import soak

pytestmark = [pytest.mark.full, pytest.mark.last]


def test_a_fresh_seed(binaries):
    soak(binaries, "--seconds", "180")


def test_a_fresh_seed_on_s3(binaries):
    if not s3.program():
        pytest.skip("minio is not installed: put it in PATH or in .build/minio/bin")
    soak(binaries, "--seconds", "180", "--s3")
