"""Services from their spec to running tasks: all loops of the leader, and simulated agents."""

from __future__ import annotations

from msgspec.structs import replace

from manager.allocator.core.allocation import IngressMissing
from manager.networks.operations import add_network, new_ingress_network
from manager.services.remove import remove_service
from manager.state.objects.node import Node
from manager.state.objects.task import Task, TaskNetwork
from manager.swarm.update import RotationFlags, update_swarm
from skep.api.types.cluster_networks import EndpointSpec, NetworkAttachmentConfig, PortConfig
from skep.api.types.nodes import NodeSpec
from skep.api.types.services import ReplicatedService, ServiceMode, ServiceSpec, UpdateConfig
from skep.api.types.tasks import Placement, RestartPolicy, TaskState
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.orchestrator.core.world import GLOBAL, job, replicas, spec

S = TaskState
NO_DELAY = RestartPolicy(Delay=0)


def scaled(service_spec: ServiceSpec, number: int) -> ServiceSpec:
    return replace(service_spec, Mode=ServiceMode(Replicated=ReplicatedService(number)))


def update_state(cluster: ServiceCluster, service_id: str) -> str:
    status = cluster.service(service_id).update_status
    return "" if status is None else status.State


def image(task: Task) -> str:
    assert task.spec.ContainerSpec is not None
    return task.spec.ContainerSpec.Image


async def wait_running(cluster: ServiceCluster, service_id: str, number: int) -> None:
    await cluster.settle(lambda: len(cluster.running(service_id)) == number)


async def test_replicas_reach_running_on_all_nodes() -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(spec(replicas(4)))

        await wait_running(cluster, service_id, 4)

        assert {n: len(a.tasks()) for n, a in cluster.agents.items()} == {"w1": 2, "w2": 2}
        assert sorted(task.slot for task in cluster.running(service_id)) == [1, 2, 3, 4]


async def test_scaling_to_zero_deletes_all_tasks() -> None:
    async with service_cluster() as cluster:
        service_spec = spec(replicas(3))
        service_id = await cluster.create(service_spec)
        await wait_running(cluster, service_id, 3)

        await cluster.change(service_id, scaled(service_spec, 0))

        await cluster.settle(lambda: not cluster.tasks(service_id))
        await cluster.settle(lambda: not any(a.assigned for a in cluster.agents.values()))


async def test_removing_a_service_deletes_its_tasks() -> None:
    """The name is released immediately; the tasks stop and are deleted afterwards."""
    async with service_cluster() as cluster:
        service_id = await cluster.create(spec(replicas(3)))
        await wait_running(cluster, service_id, 3)

        await remove_service(cluster.cluster.env, "web")

        await cluster.settle(lambda: not cluster.tasks(service_id))
        await cluster.settle(lambda: not any(a.tasks() for a in cluster.agents.values()))


async def test_failed_task_is_replaced() -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(spec(replicas(1), restart=NO_DELAY))
        await wait_running(cluster, service_id, 1)
        first = cluster.running(service_id)[0]

        await cluster.agents[first.node_id].report(first.id, S.FAILED)

        await cluster.settle(
            lambda: [t.slot for t in cluster.running(service_id) if t.id != first.id] == [1]
        )


async def test_restart_delay_is_not_extended_by_a_leader_whose_clock_is_behind() -> None:
    async with service_cluster() as cluster:
        delay = RestartPolicy(Delay=10 * 10**9)
        service_id = await cluster.create(spec(replicas(1), restart=delay))
        await wait_running(cluster, service_id, 1)
        first = cluster.running(service_id)[0]
        await cluster.agents[first.node_id].report(first.id, S.FAILED)
        await cluster.settle(lambda: len(cluster.tasks(service_id)) == 2)
        failed_s = cluster.clock.now_s()

        await cluster.depose()
        cluster.behind_s = 300
        cluster.advance(0)
        cluster.lead()

        await wait_running(cluster, service_id, 1)
        assert cluster.clock.now_s() - failed_s < 60


async def test_update_replaces_all_tasks_and_completes() -> None:
    async with service_cluster() as cluster:
        config = UpdateConfig(Parallelism=1, Monitor=10**9)
        service_id = await cluster.create(spec(replicas(3), update=config))
        await wait_running(cluster, service_id, 3)

        await cluster.change(service_id, spec(replicas(3), "b", update=config))

        await cluster.settle(lambda: update_state(cluster, service_id) == "completed")
        assert {image(task) for task in cluster.running(service_id)} == {"b"}


async def test_job_reaches_its_total_completions() -> None:
    async with service_cluster() as cluster:
        for agent in cluster.agents.values():
            agent.outcome = lambda _: S.COMPLETE

        service_id = await cluster.create(spec(job(2, 5)))

        await cluster.settle(
            lambda: [t.status.State for t in cluster.tasks(service_id)] == [S.COMPLETE] * 5
        )


async def test_global_service_follows_nodes() -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(spec(GLOBAL))
        await wait_running(cluster, service_id, 2)

        await cluster.cluster.change_node(
            "w1", lambda n: replace(n, spec=NodeSpec(Role="worker", Availability="drain"))
        )

        await wait_running(cluster, service_id, 1)
        await cluster.cluster.change_node(
            "w1", lambda n: replace(n, spec=NodeSpec(Role="worker", Availability="active"))
        )
        await wait_running(cluster, service_id, 2)


async def test_task_that_waits_for_its_node_moves_once_another_fits() -> None:
    async with service_cluster() as cluster:
        on_first = Placement(Constraints=["node.labels.disk==ssd"])
        await cluster.cluster.change_node("w1", with_ssd_label)
        service_id = await cluster.create(spec(replicas(1), Placement=on_first))
        await wait_running(cluster, service_id, 1)
        (before,) = cluster.running(service_id)
        await cluster.agents["w1"].disconnect()
        await cluster.cluster.change_node(
            "w1", lambda n: replace(n, status=replace(n.status, State="down"))
        )
        later_s = cluster.clock.now_s() + 5
        await cluster.settle(lambda: cluster.clock.now_s() > later_s)
        assert [task.id for task in cluster.tasks(service_id)] == [before.id]

        await cluster.cluster.change_node("w2", with_ssd_label)

        await cluster.settle(lambda: "w2" in {t.node_id for t in cluster.running(service_id)})


def with_ssd_label(node: Node) -> Node:
    """Return the node with the label that the constraint requires."""
    return replace(node, spec=replace(node.spec, Labels={"disk": "ssd"}))


async def test_tasks_of_a_down_node_are_rescheduled() -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(spec(replicas(2)))
        await wait_running(cluster, service_id, 2)

        await cluster.agents["w1"].disconnect()
        await cluster.cluster.change_node(
            "w1", lambda n: replace(n, status=replace(n.status, State="down"))
        )

        await cluster.settle(
            lambda: [task.node_id for task in cluster.running(service_id)] == ["w2", "w2"]
        )


async def test_tasks_leave_a_node_that_no_longer_satisfies_constraints() -> None:
    async with service_cluster() as cluster:
        for node_id in ("w1", "w2"):
            await cluster.cluster.change_node(
                node_id, lambda n: replace(n, spec=replace(n.spec, Labels={"disk": "ssd"}))
            )
        placement = Placement(Constraints=["node.labels.disk==ssd"])
        service_id = await cluster.create(spec(replicas(2), restart=NO_DELAY, Placement=placement))
        await wait_running(cluster, service_id, 2)

        await cluster.cluster.change_node(
            "w1", lambda n: replace(n, spec=replace(n.spec, Labels={}))
        )

        await cluster.settle(
            lambda: [task.node_id for task in cluster.running(service_id)] == ["w2", "w2"]
        )


async def test_unsatisfiable_constraint_is_reported_until_a_node_matches() -> None:
    async with service_cluster() as cluster:
        placement = Placement(Constraints=["node.labels.disk==ssd"])
        service_id = await cluster.create(spec(replicas(1), Placement=placement))
        await cluster.settle(lambda: any(t.status.Err for t in cluster.tasks(service_id)))

        assert "no suitable node" in cluster.tasks(service_id)[0].status.Err
        await cluster.cluster.change_node(
            "w1", lambda n: replace(n, spec=replace(n.spec, Labels={"disk": "ssd"}))
        )

        await wait_running(cluster, service_id, 1)


async def test_published_ports_are_allocated_and_copied_to_tasks() -> None:
    """Allocation waits until the ingress network exists."""
    async with service_cluster() as cluster:
        service_spec = replace(
            spec(replicas(1)), EndpointSpec=EndpointSpec(Ports=[PortConfig(TargetPort=80)])
        )

        service_id = await cluster.create(service_spec)

        await cluster.settle(
            lambda: (
                [task.status.Err for task in cluster.tasks(service_id)]
                == [IngressMissing().message]
            )
        )
        await cluster.store.update(lambda tx: add_network(tx, new_ingress_network()))
        await wait_running(cluster, service_id, 1)
        (port,) = cluster.service(service_id).endpoint.Ports
        assert port.PublishedPort >= 30000
        assert cluster.running(service_id)[0].endpoint.Ports == [port]


async def test_node_local_network_is_sent_with_its_task() -> None:
    async with service_cluster() as cluster:
        networks = [NetworkAttachmentConfig(Target="none")]
        service_id = await cluster.create(spec(replicas(1), Networks=networks))

        await wait_running(cluster, service_id, 1)

        assert cluster.tasks(service_id)[0].networks == [TaskNetwork(network_id="none")]
        assignments = [item for a in cluster.agents.values() for item in a.assigned.values()]
        assert {"none"} <= {item.ID for item in assignments}


async def test_new_leader_continues_where_the_old_one_stopped() -> None:
    async with service_cluster() as cluster:
        service_spec = spec(replicas(3))
        service_id = await cluster.create(service_spec)
        await wait_running(cluster, service_id, 3)
        await cluster.depose()
        await cluster.change(service_id, scaled(service_spec, 5))

        cluster.lead()

        await wait_running(cluster, service_id, 5)


async def test_clock_jump_does_not_orphan_the_tasks_of_a_down_node() -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(spec(replicas(2)))
        await wait_running(cluster, service_id, 2)
        await cluster.agents["w1"].disconnect()
        await cluster.cluster.change_node(
            "w1", lambda n: replace(n, status=replace(n.status, State="down"))
        )
        await cluster.settle(lambda: {"w2"} == {t.node_id for t in cluster.running(service_id)})

        await cluster.depose()
        cluster.behind_s = -48 * 3600
        cluster.advance(0)
        cluster.lead()

        until_s = cluster.clock.now_s() + 5
        await cluster.settle(lambda: cluster.clock.now_s() > until_s)
        assert "w1" in {task.node_id for task in cluster.tasks(service_id)}


async def test_tasks_of_a_removed_node_are_orphaned() -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(spec(replicas(2)))
        await wait_running(cluster, service_id, 2)
        lost = [task.id for task in cluster.tasks(service_id) if task.node_id == "w1"]
        await cluster.agents["w1"].disconnect()

        await cluster.store.update(lambda tx: tx.nodes.remove("w1"))

        await wait_running(cluster, service_id, 2)
        await cluster.settle(
            lambda: not any(task_id in cluster.store.view().tasks for task_id in lost)
        )


async def test_tasks_of_a_node_that_stays_down_are_orphaned_after_a_day() -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(spec(replicas(2)))
        await wait_running(cluster, service_id, 2)
        (lost,) = (task.id for task in cluster.tasks(service_id) if task.node_id == "w1")
        await cluster.agents["w1"].disconnect()
        await cluster.cluster.change_node(
            "w1", lambda n: replace(n, status=replace(n.status, State="down"))
        )
        await cluster.settle(
            lambda: [task.node_id for task in cluster.running(service_id)] == ["w2", "w2"]
        )
        assert S.RUNNING is cluster.store.view().tasks.require(lost).status.State

        cluster.advance(24 * 3600)

        await cluster.settle(lambda: lost not in cluster.store.view().tasks)


async def test_swarm_label_enables_rebalancing_and_a_service_may_opt_out() -> None:
    """The swarm's label applies to all services without their own, once it is set."""
    async with service_cluster() as cluster:
        await set_availability(cluster, "w2", "drain")
        service_ids = [
            await cluster.create(replace(spec(replicas(4)), Name=name, Labels=labels))
            for name, labels in (("moved", {}), ("kept", {"skep.rebalance": "off"}))
        ]
        for service_id in service_ids:
            await wait_running(cluster, service_id, 4)
        await set_availability(cluster, "w2", "active")

        await label_swarm(cluster, {"skep.rebalance": "auto"})

        moved, kept = service_ids
        await cluster.settle(lambda: nodes_of(cluster, moved) == ["w1", "w1", "w2", "w2"])
        assert nodes_of(cluster, kept) == ["w1"] * 4


async def set_availability(cluster: ServiceCluster, node_id: str, availability: str) -> None:
    await cluster.cluster.change_node(
        node_id, lambda n: replace(n, spec=replace(n.spec, Availability=availability))
    )


async def label_swarm(cluster: ServiceCluster, labels: dict[str, str]) -> None:
    (swarm,) = cluster.store.view().clusters
    service_spec = replace(swarm.spec, Labels=labels)
    await update_swarm(cluster.cluster.env, swarm.meta.version_index, service_spec, RotationFlags())


def nodes_of(cluster: ServiceCluster, service_id: str) -> list[str]:
    return sorted(task.node_id for task in cluster.running(service_id))
