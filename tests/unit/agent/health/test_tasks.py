"""Running tasks whose container was taken off one of their networks."""

from types import SimpleNamespace

import pytest

from agent.executor.core.assignments import RunningTask
from agent.executor.core.task_to_container import PREDEFINED_LABEL
from agent.health.tasks import check_disconnected_tasks
from skep.api.types.cluster.assignments import AssignedNetwork, AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork, NetworkSpec
from skep.api.types.networks import EndpointSettings

OWN = EndpointSettings(NetworkID="n1", IPAddress="10.0.1.5")


async def check(endpoints, labels=None, *, has_process=True):
    attachment = AssignedNetwork(NetworkID="n1", Addresses=["10.0.1.5/24", "fd00::5/64"])
    task = AssignedTask(ID="t1", ServiceName="web", Networks=[attachment])
    network = ClusterNetwork(ID="n1", Spec=NetworkSpec(Name="back", Labels=labels or {}))
    state = SimpleNamespace(has_process=has_process)
    record = SimpleNamespace(id="c1", name="web.1.t1", state=state, endpoints=endpoints)
    running = [RunningTask(task, "c1", {"n1": network}), RunningTask(task, "removed", {})]
    return await check_disconnected_tasks(lambda: running, lambda: [record])


@pytest.mark.parametrize(
    "endpoints",
    [{}, {"back": EndpointSettings(NetworkID="n1", IPAddress="10.0.1.9")}],
    ids=["disconnected", "connected again with another address"],
)
async def test_task_without_its_address_on_a_network_is_named(endpoints):
    (problem,) = await check(endpoints)

    assert (problem.reason, problem.is_error) == ("task-disconnected", True)
    assert "task web.1.t1 was disconnected from its network back" in problem.message
    assert "`docker service update --force web`" in problem.message


async def test_connected_task_may_have_further_networks():
    assert await check({"back": OWN, "other": EndpointSettings(NetworkID="n2")}) == []


async def test_container_that_has_just_exited_is_not_named():
    assert await check({}, has_process=False) == []


async def test_predefined_network_has_another_id_on_each_node():
    assert await check({"host": EndpointSettings(NetworkID="x")}, {PREDEFINED_LABEL: "true"}) == []
