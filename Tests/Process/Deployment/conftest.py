"""The environment of the deployment tools."""

import os
from unittest import mock

import pytest
from Deployment.tools import PATH
from lib import s3


@pytest.fixture(scope="module", autouse=True)
def environment():
    """The pinned tools come first, and find no credentials, cluster or proxy. Tests may add to it."""
    kept = {name: value for name, value in os.environ.items()
            if not name.startswith(("AWS_", "KUBE", "HELM_", "TF_")) and not name.lower().endswith("_proxy")}
    with mock.patch.dict(os.environ, kept, clear=True):
        os.environ.update(s3.ISOLATED, AWS_ACCESS_KEY_ID="dummy", AWS_SECRET_ACCESS_KEY="dummy", KUBECONFIG=os.devnull, PATH=PATH)
        yield


@pytest.fixture
def images(binaries, pytestconfig):
    """The directory of spined and spinectl for each image tag."""
    return {"test": binaries, "released": (pytestconfig.option.released or binaries).resolve()}
