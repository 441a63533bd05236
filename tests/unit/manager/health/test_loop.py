"""Tasks, updates and drains while a node is cut off: the leader's loops with simulated agents."""

import asyncio

import pytest
from msgspec.structs import replace

from manager.networks.operations import add_network, new_ingress_network
from manager.orchestrator.core.blocked_update import STRANDED_REASON
from manager.orchestrator.drain.loop import DrainLoop
from manager.orchestrator.drain.operations import drain_node, inspect_drain
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.types.cluster_networks import EndpointSpec, PortConfig
from skep.api.types.monitoring.node_health import BrokenPath, HealthReport, PathFault
from skep.api.types.nodes import DrainRequest
from skep.api.types.services import UpdateState
from skep.api.types.tasks import Placement, TaskState
from skep.process.tasks import cancel
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.orchestrator.core.world import GLOBAL, replicas, spec

PUBLISHED = EndpointSpec(Ports=[PortConfig(Protocol="tcp", TargetPort=80, PublishedPort=8080)])
PENDING_REASON = "cut off from the task's networks: 1 node"


@pytest.fixture
async def cluster():
    async with service_cluster(workers=3) as cluster:
        await cluster.cluster.set_level(NEWEST_LEVEL)
        await cluster.store.update(lambda tx: add_network(tx, new_ingress_network()))
        yield cluster


def web(count=1, *constraints, image="web:1", mode=None, per_node=0):
    base = spec(mode=mode or replicas(count))
    template = replace(
        base.TaskTemplate,
        ContainerSpec=replace(base.TaskTemplate.ContainerSpec, Image=image),
        Placement=Placement(Constraints=list(constraints), MaxReplicas=per_node),
    )
    return replace(base, TaskTemplate=template, EndpointSpec=PUBLISHED)


def break_paths(cluster, node_id, *peer_ids):
    paths = (
        BrokenPath(node_id=peer_id, address="10.0.1.1", fault=PathFault.BLOCKED, port=4789)
        for peer_id in peer_ids
    )
    cluster.sessions.health.put(node_id, HealthReport(broken_paths=tuple(paths)))


async def cut_off_w3(cluster):
    break_paths(cluster, "w3", "w1", "w2")
    await cluster.settle(lambda: cluster.cut_off.confirmed.node_ids == {"w3"})


async def run(cluster, service_spec, count):
    service_id = await cluster.create(service_spec)
    await cluster.settle(lambda: len(cluster.running(service_id)) == count)
    return service_id


async def pass_seconds(cluster, seconds):
    end_s = cluster.clock.now_s() + seconds
    await cluster.settle(lambda: cluster.clock.now_s() >= end_s)


def list_nodes(cluster, service_id):
    return sorted(task.node_id for task in cluster.running(service_id))


def list_reasons(cluster, service_id):
    return " ".join(
        t.status.Err for t in cluster.tasks(service_id) if t.status.State is TaskState.PENDING
    )


def get_update(cluster, service_id):
    status = cluster.service(service_id).update_status
    return (None, "") if status is None else (status.State, status.Message)


async def test_new_tasks_avoid_a_node_that_is_cut_off(cluster):
    await cut_off_w3(cluster)

    assert list_nodes(cluster, await run(cluster, web(4), 4)) == ["w1", "w1", "w2", "w2"]


@pytest.mark.parametrize(
    ("service_spec", "node_ids"),
    [
        (replace(web(3), EndpointSpec=None), ["w1", "w2", "w3"]),
        (web(mode=GLOBAL), ["w1", "w2", "w3"]),
        (web(1, "node.id==w3"), ["w3"]),
    ],
    ids=["without networks", "global", "pinned"],
)
async def test_tasks_that_lose_nothing_there_still_get_the_node(cluster, service_spec, node_ids):
    await cut_off_w3(cluster)

    assert list_nodes(cluster, await run(cluster, service_spec, len(node_ids))) == node_ids


async def test_pending_task_says_why_and_starts_when_the_path_returns(cluster):
    await cut_off_w3(cluster)
    service_id = await run(cluster, web(3, per_node=1), 2)
    await cluster.settle(lambda: PENDING_REASON in list_reasons(cluster, service_id))

    break_paths(cluster, "w3")

    await cluster.settle(lambda: list_nodes(cluster, service_id) == ["w1", "w2", "w3"])


async def test_short_fault_moves_no_task_elsewhere(cluster):
    break_paths(cluster, "w3", "w1", "w2")
    await cluster.settle(lambda: bool(cluster.cut_off.suspected))

    assert list_nodes(cluster, await run(cluster, web(3), 3)) == ["w1", "w2", "w3"]


async def test_report_ends_with_its_session(cluster):
    await cut_off_w3(cluster)

    await cluster.agents["w3"].disconnect()
    await cluster.agents["w3"].connect()

    await cluster.settle(lambda: not cluster.cut_off.confirmed)


async def test_update_towards_a_cut_off_node_keeps_the_old_task(cluster):
    service_id = await run(cluster, web(1, "node.id==w1"), 1)
    await cut_off_w3(cluster)

    await cluster.change(service_id, web(1, "node.id==w3"))

    await cluster.settle(lambda: PENDING_REASON in get_update(cluster, service_id)[1])
    assert list_nodes(cluster, service_id) == ["w1"]
    break_paths(cluster, "w3")
    await cluster.settle(lambda: get_update(cluster, service_id)[0] == UpdateState.COMPLETED)
    assert list_nodes(cluster, service_id) == ["w3"]


async def test_update_that_learns_of_the_fault_too_late_does_not_complete(cluster):
    service_id = await run(cluster, web(1, "node.id==w1"), 1)
    await cluster.change(service_id, web(1, "node.id==w3"))
    await cluster.settle(lambda: list_nodes(cluster, service_id) == ["w3"])

    await cut_off_w3(cluster)
    await pass_seconds(cluster, 10)

    state, message = get_update(cluster, service_id)
    assert (state, message.endswith(STRANDED_REASON)) == (UpdateState.UPDATING, True)
    break_paths(cluster, "w3")
    completed = UpdateState.COMPLETED, "update completed"
    await cluster.settle(lambda: get_update(cluster, service_id) == completed)


async def test_service_that_is_pinned_to_the_cut_off_node_can_be_updated(cluster):
    service_id = await run(cluster, web(1, "node.id==w3"), 1)
    await cut_off_w3(cluster)

    await cluster.change(service_id, web(1, "node.id==w3", image="web:2"))

    await cluster.settle(lambda: get_update(cluster, service_id)[0] == UpdateState.COMPLETED)


async def test_drain_keeps_the_last_task_that_is_reached(cluster):
    service_id = await run(cluster, web(2, "node.id!=w2"), 2)
    await cut_off_w3(cluster)
    drains = asyncio.create_task(
        DrainLoop(cluster.store, cluster.clock, cluster.store.now_ns).run()
    )
    try:
        await drain_node(cluster.cluster.env, "w1", DrainRequest())
        await pass_seconds(cluster, 10)

        assert list_nodes(cluster, service_id) == ["w1", "w3"]
        assert PENDING_REASON in inspect_drain(cluster.cluster.env, "w1").Tasks[0].Reason
        break_paths(cluster, "w3")
        await cluster.settle(lambda: inspect_drain(cluster.cluster.env, "w1").State == "complete")
    finally:
        await cancel(drains)


async def test_older_level_updates_a_service_onto_a_cut_off_node(cluster):
    await cluster.cluster.set_level(CompatibilityLevel.V0_3)
    service_id = await run(cluster, web(1, "node.id==w1"), 1)
    break_paths(cluster, "w3", "w1", "w2")
    await pass_seconds(cluster, 10)

    await cluster.change(service_id, web(1, "node.id==w3"))

    await cluster.settle(lambda: get_update(cluster, service_id)[0] == UpdateState.COMPLETED)
    assert list_nodes(cluster, service_id) == ["w3"]
