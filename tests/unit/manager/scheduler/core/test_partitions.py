"""The scheduler and nodes that are cut off. tests/unit/manager/health has the whole loops."""

import pytest
from msgspec.structs import replace

from manager.scheduler.core.partitions import PartitionedNodes
from manager.scheduler.core.scheduler import Scheduler
from manager.state.objects.task import TaskNetwork
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.tasks import TaskSpec
from tests.unit.manager.scheduler.core.samples import decide, node, tasks


def place(cut_off, network_id, waiting, data_nodes=()):
    scheduler = Scheduler(list_data_nodes=lambda _: data_nodes)
    scheduler.set_partitioned_nodes(cut_off)
    for name in "ab":
        scheduler.set_node(node(name))
    networks = [TaskNetwork(network_id=network_id, addresses=["10.9.0.2/24"])]
    for task in waiting:
        scheduler.set_task(replace(task, networks=networks), 0)
    return sorted(decision.node_id for decision in decide(scheduler))


@pytest.mark.parametrize(("data_nodes", "node_id"), [(["a"], "a"), ([], "b")])
def test_task_stays_with_its_data_on_a_cut_off_node(data_nodes, node_id):
    mounts = [Mount(Type="volume", Source="data", Target="/data")]
    waiting = tasks("db", 1, spec=TaskSpec(ContainerSpec=ContainerSpec(Image="db", Mounts=mounts)))

    assert place(PartitionedNodes(node_ids=frozenset("a")), "net", waiting, data_nodes) == [node_id]


@pytest.mark.parametrize(("network_id", "node_ids"), [("plain", "ab"), ("encrypted", "bb")])
def test_blocked_esp_concerns_only_encrypted_networks(network_id, node_ids):
    cut_off = PartitionedNodes(
        encrypted_node_ids=frozenset("a"), encrypted_network_ids=frozenset({"encrypted"})
    )

    assert place(cut_off, network_id, tasks("web", 2)) == [*node_ids]
