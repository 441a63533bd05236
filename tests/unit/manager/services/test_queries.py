"""The numbers of tasks that `docker service ls` shows."""

from __future__ import annotations

from manager.services.queries import compute_service_status
from skep.api.types.services import ServiceStatus
from skep.api.types.tasks import TaskState
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.orchestrator.core.world import GLOBAL_JOB, spec


async def test_global_job_does_not_count_completed_tasks_as_desired() -> None:
    async with service_cluster(workers=2) as cluster:
        cluster.agents["w1"].outcome = lambda _: TaskState.COMPLETE
        service_id = await cluster.create(spec(GLOBAL_JOB))
        states = {TaskState.RUNNING, TaskState.COMPLETE}
        await cluster.settle(lambda: {t.status.State for t in cluster.tasks(service_id)} == states)

        nodes = cluster.store.view().nodes
        status = compute_service_status(
            cluster.service(service_id), cluster.tasks(service_id), nodes
        )

        assert status == ServiceStatus(RunningTasks=1, DesiredTasks=1, CompletedTasks=1)
