"""Members as etcdctl shows and changes them (docs/operations/membership.md)."""

import json

from Harness.calls import eventually


def members(cluster, at=None):
    """peer URL -> (id, name, is learner)"""
    said = json.loads(cluster.etcdctl("member", "list", "-w", "json", at=at))
    return {m["peerURLs"][0]: (f"{m['ID']:x}", m.get("name", ""), m.get("isLearner", False)) for m in said["members"]}


def id_of(cluster, node):
    return members(cluster)[node.peer][0]


def wait_started(cluster):
    """Until all members have published their names. Before that, etcd's rules count them as absent."""
    cluster.wait_serving()
    eventually("names of all members", lambda: all(name for _, name, _ in members(cluster).values()), 0.05)


def wait_voting(cluster, node):
    cluster.wait_serving([node])
    voting = 'etcd_server_is_learner{keyspace="default"} 0'
    eventually("its vote", lambda: voting in cluster.get(f"{node.client}/metrics", 5).decode(), 0.05)


def promote(cluster, member):
    """Promotes a learner as soon as it has caught up."""
    def promoted():
        said = cluster.etcdctl("member", "promote", member, code=None)
        assert "promoted" in said or "in sync with leader" in said, said
        return "promoted" in said

    eventually("promotion", promoted)
