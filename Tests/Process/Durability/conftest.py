"""Skips the tests that need a file system that this machine cannot mount."""

import pytest
from Durability import lossyfs


@pytest.fixture(scope="session")
def needs_lossyfs():
    if reason := lossyfs.why_unusable():
        pytest.skip(f"power loss needs FUSE: {reason}")
