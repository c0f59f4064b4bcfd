"""The fixtures of the recovery tests."""

import pytest
from lib import s3
from Recovery.support import BUCKET, Site


@pytest.fixture
def site(clusters):
    return Site(clusters)


@pytest.fixture(scope="module")
def module_site(module_clusters):
    """For the backups that the tests of a file share."""
    return Site(module_clusters)


@pytest.fixture(scope="module")
def server(module_folder):
    """MinIO, with a bucket that has Object Lock. Each test uses its own prefixes."""
    if not s3.program():
        pytest.skip("minio is not installed: put it in PATH or in .build/minio/bin")
    started = s3.Server(module_folder / "s3")
    started.create_bucket(BUCKET)
    return started
