"""Service metrics: enough to alert when a service has fewer tasks than desired."""

from __future__ import annotations

from msgspec.structs import replace

from manager.monitoring.metrics import build_service_gauges
from skep.api.types.tasks import RestartPolicy, TaskState
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.orchestrator.core.world import replicas, spec


def gauge_values(cluster: ServiceCluster) -> dict[str, float]:
    """Return the gauges of the service `web`, by the end of their names."""
    return {
        gauge.name.removeprefix("skep_service_"): value
        for gauge in build_service_gauges(cluster.store.view())
        for labels, value in gauge.values
        if tuple(labels) == ("web",)
    }


async def test_desired_running_failed_and_restarted_tasks_are_counted() -> None:
    async with service_cluster() as cluster:
        service_spec = spec(replicas(2), restart=RestartPolicy(Delay=0))
        service_id = await cluster.create(service_spec)
        await cluster.settle(lambda: len(cluster.running(service_id)) == 2)
        lost = cluster.running(service_id)[0]
        await cluster.agents[lost.node_id].report(lost.id, TaskState.FAILED)
        await cluster.settle(lambda: len(cluster.running(service_id)) == 2)

        assert gauge_values(cluster) == {
            "tasks_wanted": 2, "tasks_running": 2, "tasks_failed": 1, "restarts": 1,
            "tasks_missing": 0, "tasks_waiting_since_timestamp_seconds": 0,
        }  # fmt: skip


async def test_task_that_does_not_start_is_missing_unless_an_update_starts_it() -> None:
    async with service_cluster(workers=1) as cluster:
        agent = cluster.agents["w1"]
        agent.outcome = lambda _: TaskState.PREPARING
        service_spec = spec(replicas(1))
        service_id = await cluster.create(service_spec)
        await cluster.settle(lambda: bool(agent.states))
        created_s = cluster.tasks(service_id)[0].meta.created_ns / 1e9
        assert gauge_values(cluster)["tasks_missing"] == 1
        assert gauge_values(cluster)["tasks_waiting_since_timestamp_seconds"] == created_s

        template = replace(service_spec.TaskTemplate, ForceUpdate=1)
        await cluster.change(service_id, replace(service_spec, TaskTemplate=template))
        await cluster.settle(lambda: len(agent.states) == 2)

        assert gauge_values(cluster)["tasks_missing"] == 0


async def test_task_on_a_down_node_does_not_count_as_running() -> None:
    async with service_cluster(workers=1) as cluster:
        service_id = await cluster.create(spec(replicas(1)))
        await cluster.settle(lambda: len(cluster.running(service_id)) == 1)
        await cluster.agents["w1"].disconnect()

        await cluster.cluster.change_node(
            "w1", lambda n: replace(n, status=replace(n.status, State="down"))
        )

        assert (
            gauge_values(cluster)["tasks_wanted"],
            gauge_values(cluster)["tasks_running"],
        ) == (1, 0)
