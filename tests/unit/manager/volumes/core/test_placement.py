"""The placement of tasks with cluster volumes, under the leader's real loops."""

import pytest
from msgspec.structs import replace

from manager.nodes.operations import remove_node
from skep.api.types.cluster_volumes import TopologyRequirement
from skep.api.types.nodes import Topology
from skep.api.types.services import GlobalService, ServiceMode, UpdateConfig
from skep.api.types.tasks import TaskState


def get_reason(cluster):
    (reason,) = {task.status.Err for task in cluster.list_tasks(TaskState.PENDING)}
    return reason


def change_plugin(cluster, node, **fields):
    agent = cluster.agents[node]
    agent.csi_info = [replace(agent.csi_info[0], **fields)] if fields else []
    agent.connect(cluster.leader)
    cluster.wait(0.1)


@pytest.mark.parametrize(
    ("scope", "sharing", "is_read_only", "task_count", "node_count"),
    [
        ("single", "none", True, 1, 1),
        ("multi", "none", False, 1, 1),
        ("single", "all", False, 3, 1),
        ("multi", "all", False, 3, 3),
        ("multi", "onewriter", False, 1, 1),
        ("multi", "onewriter", True, 3, 3),
        ("multi", "readonly", True, 3, 3),
        ("multi", "readonly", False, 0, 0),
    ],
)
def test_access_mode_limits_tasks_and_nodes(
    cluster, scope, sharing, is_read_only, task_count, node_count
):
    cluster.create_volume("data", scope, sharing)
    cluster.deploy("db", "data", replicas=3, is_read_only=is_read_only)
    nodes = [task.node_id for task in cluster.list_tasks()]
    assert (len(nodes), len({*nodes})) == (task_count, node_count)


def test_task_waits_until_its_volume_exists_and_is_active(cluster):
    cluster.deploy("db", "data")
    assert "CSI volume mounts on 3 nodes: volume data does not exist" in get_reason(cluster)
    cluster.create_volume("data", Availability="pause")
    cluster.wait(1)
    assert "volume data has the availability pause" in get_reason(cluster)
    cluster.update_volume("data", Availability="active")
    cluster.wait(3)
    assert len(cluster.list_tasks()) == 1


def test_each_mount_of_a_group_gets_its_own_volume(cluster):
    for number in range(5):
        cluster.create_volume(f"v{number}", Group="pool")
    cluster.deploy("db", "group:pool", "group:pool", replicas=3)
    assert len({volume.ID for task in cluster.list_tasks() for volume in task.volumes}) == 4
    assert "group:pool has no available volume" in get_reason(cluster)


def test_slot_without_its_volume_does_not_hold_up_the_others(cluster):
    cluster.create_volume("db-2")
    cluster.create_volume("db-3")
    cluster.deploy("db", "db-{{.Task.Slot}}", replicas=3)
    assert {task.slot: task.volumes[0].Source for task in cluster.list_tasks()} == {
        2: "db-2",
        3: "db-3",
    }


def test_global_service_runs_only_in_the_topology(cluster):
    racks = TopologyRequirement(Requisite=[Topology({"rack": "w1"}), Topology({"rack": "w3"})])
    cluster.create_volume("data", "multi", "all", AccessibilityRequirements=racks)
    cluster.deploy("db", "data", Mode=ServiceMode(Global=GlobalService()))
    assert {task.node_id for task in cluster.list_tasks()} == {"w1", "w3"}
    assert "volume data is in another topology" in get_reason(cluster)


def test_node_needs_the_plugin_and_room_below_its_limit(cluster):
    change_plugin(cluster, "w1")  # as an agent of an older release
    change_plugin(cluster, "w2", PluginName="tapes:latest")
    change_plugin(cluster, "w3", MaxVolumesPerNode=1)
    for name in "ab":
        cluster.create_volume(name)
        cluster.deploy(name, name)
    assert [task.node_id for task in cluster.list_tasks()] == ["w3"]
    assert "limit of 1 per node, or volume b needs the plugin disks" in get_reason(cluster)


def test_start_first_update_warns_and_waits_until_it_stops_first(cluster):
    cluster.create_volume("data")
    cluster.deploy("db", "data", UpdateConfig=UpdateConfig(Order="start-first"))
    (old,) = cluster.list_tasks()
    assert "has the volume data" in cluster.force_update("db").Warnings[0]
    cluster.wait(60)
    assert cluster.list_tasks() == [old]
    assert "has the volume data" in cluster.services[0].update_status.Message

    cluster.force_update("db", UpdateConfig=UpdateConfig(Order="stop-first"))
    cluster.wait(10)
    assert [task.spec.ForceUpdate for task in cluster.list_tasks()] == [2]


def test_start_first_update_overlaps_on_the_node_of_a_shared_volume(cluster):
    cluster.create_volume("data", "single", "all")
    cluster.deploy("db", "data", UpdateConfig=UpdateConfig(Order="start-first"))
    (old,) = cluster.list_tasks()
    assert not cluster.force_update("db").Warnings
    cluster.wait(10)
    assert [(t.node_id, t.spec.ForceUpdate) for t in cluster.list_tasks()] == [(old.node_id, 1)]


@pytest.mark.parametrize("strategy", ["canary", "blue-green"])
def test_rollout_waits_for_a_spare_volume(cluster, strategy):
    cluster.create_volume("a", Group="pool")
    cluster.deploy("db", "group:pool", Labels={"skep.rollout.strategy": strategy})
    (old,) = cluster.list_tasks()
    cluster.force_update("db")
    cluster.wait(20)
    assert cluster.list_tasks() == [old]
    assert "volume a is in use on" in get_reason(cluster)
    cluster.create_volume("b", Group="pool")
    cluster.wait(3)
    assert len(cluster.list_tasks()) == 2


def test_removed_node_keeps_its_volume_until_a_drain(cluster):
    cluster.create_volume("data")
    cluster.deploy("db", "data")
    node = cluster.list_tasks()[0].node_id
    cluster.cut_off(node, loses_power=False)
    cluster.call(remove_node(cluster.env, node, force=True))
    cluster.wait(300)
    assert "run `docker volume update --availability drain data`" in get_reason(cluster)


def test_shared_volume_is_detached_from_a_removed_node(cluster):
    cluster.create_volume("data", "multi", "all")
    cluster.deploy("db", "data", replicas=3)
    cluster.agents["w1"].lose_power()
    cluster.call(remove_node(cluster.env, "w1", force=True))
    cluster.wait(10)
    assert (len(cluster.list_tasks()), cluster.storage.attached["data"]) == (3, {"w2", "w3"})


def test_failed_mount_ends_the_task_with_the_error_of_the_plugin(cluster):
    cluster.create_volume("data")
    for agent in cluster.agents.values():
        agent.plugin.error = "bad superblock"
    cluster.deploy("db", "data")
    cluster.wait(31)
    errors = [error for agent in cluster.agents.values() for error in agent.errors]
    assert errors == ["cannot mount the cluster volume data: bad superblock"]
    assert "bad superblock" in get_reason(cluster)
