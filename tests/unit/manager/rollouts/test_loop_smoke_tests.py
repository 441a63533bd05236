"""A job tests the new tasks of a rollout before they get traffic."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.rollouts.analysis.core.smoke import SmokeTestIncomplete
from manager.rollouts.core.machine import RolloutCommand
from manager.state.objects.rollout import RolloutState
from manager.state.objects.task import Task
from manager.state.queries.rollouts import AWAITING_PROMOTION
from skep.api.types.services import ReplicatedJob, ServiceMode
from skep.api.types.tasks import TaskState
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.orchestrator.core.world import spec
from tests.unit.manager.rollouts.harness import (
    fail_new,
    images,
    rollout,
    send_command,
    start_rollout,
    wait_for_state,
)

LABELS = {"strategy": "blue-green", "steps": "100", "bake": "1s", "smoke": "smoke"}


async def run_smoke_tested_rollout(cluster: ServiceCluster, final_state: TaskState) -> str:
    """Run a rollout to its end, with a smoke test whose tasks end in `final_state`."""
    for agent in cluster.agents.values():
        agent.outcome = lambda task: (
            final_state if task.Spec.ContainerSpec.Image == "test" else TaskState.RUNNING
        )
    job = spec(ServiceMode(ReplicatedJob=ReplicatedJob()), image="test")
    job_id = await cluster.create(replace(job, Name="smoke"))
    service_id = await start_rollout(cluster, **LABELS)
    await cluster.settle(lambda: rollout(cluster, service_id).is_finished)
    assert cluster.service(job_id).job.iteration == 1
    return service_id


async def test_passing_smoke_test_lets_the_rollout_complete() -> None:
    async with service_cluster() as cluster:
        service_id = await run_smoke_tested_rollout(cluster, TaskState.COMPLETE)

        assert rollout(cluster, service_id).state is RolloutState.COMPLETED
        await cluster.settle(lambda: images(cluster, service_id) == {"new": 4})


async def test_failing_smoke_test_aborts_before_any_traffic() -> None:
    async with service_cluster() as cluster:
        service_id = await run_smoke_tested_rollout(cluster, TaskState.FAILED)

        result = rollout(cluster, service_id)
        assert (result.state, result.step) == (RolloutState.ABORTED, 0)
        assert result.reason.startswith("smoke test smoke.")


async def test_missing_smoke_test_job_pauses_the_rollout() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **{**LABELS, "smoke": "nobody"})
        await cluster.settle(lambda: rollout(cluster, service_id).state is RolloutState.PAUSED)

        assert "there is no job nobody" in rollout(cluster, service_id).reason


async def begin_slow_test(cluster: ServiceCluster, **labels: str) -> tuple[str, str]:
    """Start a gated rollout whose smoke test runs until it is ended; return service and job."""
    job = spec(ServiceMode(ReplicatedJob=ReplicatedJob()), image="test")
    job_id = await cluster.create(replace(job, Name="smoke"))
    return await start_rollout(cluster, **{**LABELS, "steps": "0:pause,100", **labels}), job_id


async def end_test(cluster: ServiceCluster, job_id: str, state: TaskState) -> None:
    def find_run() -> list[Task]:
        tasks = cluster.tasks(job_id)
        return [t for t in tasks if t.job_iteration == 1 and t.status.State is TaskState.RUNNING]

    await cluster.settle(lambda: bool(find_run()))
    (task,) = find_run()
    await cluster.agents[task.node_id].report(task.id, state)


@pytest.mark.slow_cases
@pytest.mark.parametrize("on_fail", ["abort", "pause"])
@pytest.mark.parametrize("command", [RolloutCommand.PROMOTE, RolloutCommand.PROMOTE_FULL])
async def test_promotion_is_refused_until_the_test_has_completed(
    command: RolloutCommand, on_fail: str
) -> None:
    async with service_cluster() as cluster:
        service_id, job_id = await begin_slow_test(cluster, on_fail=on_fail)
        await cluster.settle(lambda: rollout(cluster, service_id).smoke is not None)

        assert rollout(cluster, service_id).reason == "waits for the smoke test"
        with pytest.raises(SmokeTestIncomplete, match="wait for it"):
            await send_command(cluster, service_id, command)
        await end_test(cluster, job_id, TaskState.COMPLETE)
        await cluster.settle(lambda: rollout(cluster, service_id).reason == AWAITING_PROMOTION)
        await send_command(cluster, service_id, command)

        await wait_for_state(cluster, service_id, RolloutState.COMPLETED)


async def test_promotion_is_refused_after_the_test_has_failed() -> None:
    async with service_cluster() as cluster:
        service_id, job_id = await begin_slow_test(cluster, on_fail="pause")
        await end_test(cluster, job_id, TaskState.FAILED)
        await wait_for_state(cluster, service_id, RolloutState.PAUSED)

        with pytest.raises(SmokeTestIncomplete, match="resume"):
            await send_command(cluster, service_id, RolloutCommand.PROMOTE)


async def test_pause_before_the_test_does_not_skip_it() -> None:
    async with service_cluster() as cluster:
        fail_new(cluster, TaskState.STARTING)
        service_id, _ = await begin_slow_test(cluster)
        await send_command(cluster, service_id, RolloutCommand.PAUSE)

        with pytest.raises(SmokeTestIncomplete, match="resume"):
            await send_command(cluster, service_id, RolloutCommand.PROMOTE)


async def test_hanging_smoke_test_fails_at_the_deadline() -> None:
    async with service_cluster() as cluster:
        service_id, _ = await begin_slow_test(cluster, deadline="20s")
        await wait_for_state(cluster, service_id, RolloutState.ABORTED)

        assert rollout(cluster, service_id).reason == "the smoke test did not complete in time"
