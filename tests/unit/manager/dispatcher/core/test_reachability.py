"""The peers of an absent node, whose reports decide whether its tasks are within reach."""

import pytest
from msgspec.structs import replace

from manager.dispatcher.core.reachability import is_node_reachable
from manager.state.core.query import Rows
from manager.state.objects.task import Task, TaskNetwork
from skep.api.types.tasks import TaskState, TaskStatus
from tests.fakes.small_cluster import small_cluster

TASK = Task(
    id="t1",
    service_id="web",
    node_id="w1",
    desired_state=TaskState.RUNNING,
    status=TaskStatus(State=TaskState.RUNNING),
    networks=[TaskNetwork(network_id="a", addresses=["10.1.0.2/24"])],
)


@pytest.mark.parametrize("field", ["networks", "gateway_networks"])
@pytest.mark.parametrize(("network_id", "is_peer"), [("a", True), ("b", False)])
async def test_node_on_a_tasks_network_is_found_without_a_scan_of_all_nodes(
    monkeypatch, field, network_id, is_peer
):
    """The leader asks this twice a second for up to a hundred nodes."""
    async with small_cluster(workers=2) as cluster:
        attachments = {field: [TaskNetwork(network_id=network_id, addresses=["10.1.0.3/24"])]}
        await cluster.store.update(lambda tx: tx.tasks.create(TASK))
        await cluster.change_node("w2", lambda node: replace(node, **attachments))
        view = cluster.store.view()

        with monkeypatch.context() as patch:
            patch.delattr(Rows, "scan")
            is_reached = is_node_reachable(view, "w1", {}, is_host_up=False, has_older_nodes=False)

        assert is_reached == is_peer
