"""Cluster volumes together with drains, plain containers and other types of mounts."""

import pytest

from manager.orchestrator.drain.operations import drain_node, inspect_drain
from manager.services.create import create_service
from manager.volumes.operations import find_volume, to_api
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.nodes import DrainRequest
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec


def test_drain_ends_only_when_the_node_has_unmounted_its_volume(cluster):
    cluster.create_volume("data")
    cluster.deploy("db", "data")
    (task,) = cluster.list_tasks()
    plugin = cluster.agents[task.node_id].plugin
    plugin.error = "busy"

    cluster.call(drain_node(cluster.env, task.node_id, DrainRequest()))
    cluster.wait(10)
    status = inspect_drain(cluster.env, task.node_id)
    assert (status.State, status.Message) == ("stopping", "unmounting the volume data: busy")

    plugin.error = ""
    cluster.wait(30)
    assert inspect_drain(cluster.env, task.node_id).State == "complete"


@pytest.mark.parametrize("sharing", ["none", "onewriter"])
def test_next_writer_waits_for_a_plain_container_on_the_volume(cluster, sharing):
    cluster.create_volume("data", "multi", sharing)
    cluster.deploy("db", "data")
    (task,) = cluster.list_tasks()
    cluster.storage.users["data"][""] = task.node_id, True

    cluster.force_update("db")
    cluster.wait(10)
    assert cluster.list_tasks() == []
    assert "still mounts" in to_api(find_volume(cluster.view, "data")).Status["Errors"][0]

    del cluster.storage.users["data"][""]
    cluster.wait(30)
    assert len(cluster.list_tasks()) == 1


def test_local_mount_with_the_name_of_a_cluster_volume_gets_a_warning(cluster):
    cluster.create_volume("data")
    mounts = [Mount(Type="volume", Source=name, Target=f"/{name}") for name in ("data", "cache")]
    template = TaskSpec(ContainerSpec=ContainerSpec(Image="busybox", Mounts=mounts))
    warning = (
        "the mount at /data uses a volume of each node, not the cluster volume data: "
        "give the mount the type cluster"
    )

    created = cluster.call(
        create_service(cluster.env, ServiceSpec(Name="db", TaskTemplate=template))
    )

    assert created.Warnings == [warning]
    assert cluster.force_update("db").Warnings == [warning]
