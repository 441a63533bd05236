"""An upgrade takes a group's standbys first, and only while the other members are ready."""

import msgspec

from skep.api.types.nodes import Node
from skep.api.types.services import Service
from skep.api.types.tasks import Task
from skep.client.machines.upgrade.core.cluster import Cluster, RaftStatus
from skep.client.machines.upgrade.core.groups import GroupTasks
from skep.client.machines.upgrade.core.order import list_reasons_to_wait, sort_nodes

PRIMARY, BEHIND = {"Role": "primary"}, {"Role": "standby"}
SYNCED = BEHIND | {"IsSynced": True}


def build_cluster(*roles):
    spec = {"Name": "db", "Labels": {"skep.replication.synced": "true"}}
    tasks = [
        {
            "ID": node,
            "Slot": slot,
            "NodeID": node,
            "Status": {"State": "running", "Replication": role},
        }
        for slot, node, role in zip((1, 2, 3), "abc", roles, strict=True)
    ]
    group = GroupTasks(
        msgspec.convert({"ID": "db", "Spec": spec}, Service), msgspec.convert(tasks, list[Task])
    )
    nodes = msgspec.convert(
        [{"ID": id_, "Status": {"State": "ready"}} for id_ in "abcd"], list[Node]
    )
    return Cluster(nodes, RaftStatus(HasQuorum=True), groups=[group])


def list_waiting_nodes(cluster, skipped_ids=()):
    return [node.ID for node in cluster.nodes if list_reasons_to_wait(cluster, node, skipped_ids)]


def test_node_of_the_primary_comes_last():
    cluster = build_cluster(PRIMARY, SYNCED, SYNCED)

    assert [node.ID for node in sort_nodes(cluster, {*"abcd"})] == [*"bcda"]
    assert list_waiting_nodes(cluster) == []


def test_members_wait_for_an_unsynced_member_unless_its_node_is_skipped():
    cluster = build_cluster(PRIMARY, SYNCED, BEHIND)

    assert list_waiting_nodes(cluster) == ["a", "b"]
    assert list_waiting_nodes(cluster, ["c"]) == []
