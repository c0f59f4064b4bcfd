"""Clusters of three voters that storage members may join. No member may have exited by itself at their end."""

import copy
from contextlib import contextmanager

import pytest
from Harness.checks import check


@contextmanager
def site_maker(clusters, spinectl):
    made = []

    def serving(flags=(), certificates=()):
        """With `certificates`, the names of clients, it uses TLS, and a fourth member has certificates too."""
        site = clusters.new(user="root", secure=bool(certificates), flags=["--disk-reserve-bytes", "0", *flags])
        made.append(site)
        if certificates:
            # The copy leaves the name and the ports for `add_storage`.
            members = ",".join(f"{node.name}={node.peer}" for node in [*site.nodes, copy.copy(site).new_node()])
            spinectl.ok("cert", "create", "--dir", site.certificates, "--member", members,
                        *(word for name in certificates for word in ("--client", name)))
        return site.serve()

    yield serving
    with check("no server exited unexpectedly"):
        for site in made:
            site.assert_running()


@pytest.fixture
def sites(clusters, spinectl):
    """Starts clusters that end with the test."""
    with site_maker(clusters, spinectl) as serving:
        yield serving


@pytest.fixture(scope="module")
def module_sites(module_clusters, spinectl):
    """Starts clusters that the tests of a file share."""
    with site_maker(module_clusters, spinectl) as serving:
        yield serving
