"""Canaries and blue-green switches, with all loops of the leader and simulated agents."""

from __future__ import annotations

import pytest

from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.operations import control_rollout
from manager.services.revisions import NothingToRetry, retry_rollout
from manager.services.update import roll_back_service
from manager.state.objects.rollout import RolloutState
from skep.api.types.tasks import TaskState
from tests.fakes.access import user
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.rollouts.harness import (
    ANALYSED,
    images,
    rollout,
    rollout_spec,
    start_rollout,
)

pytestmark = pytest.mark.usefixtures("leaders")
S = TaskState


async def test_canary_advances_through_its_steps_beside_the_old_tasks() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(
            cluster, strategy="canary", steps="25:10s,50:10s,100", bake="10s"
        )

        for share, new in ((25, 1), (50, 2), (100, 4)):
            await cluster.settle(
                lambda expected=share: rollout(cluster, service_id).share == expected
            )
            assert images(cluster, service_id) == {"old": 4, "new": new}
        await cluster.settle(lambda: images(cluster, service_id) == {"new": 4})

        assert rollout(cluster, service_id).state is RolloutState.COMPLETED
        assert cluster.service(service_id).update_status.State == "completed"


async def test_failing_canary_aborts_and_keeps_the_old_tasks() -> None:
    async with service_cluster() as cluster:
        for agent in cluster.agents.values():
            agent.outcome = lambda task: (
                S.FAILED if task.Spec.ContainerSpec.Image == "new" else S.RUNNING
            )
        service_id = await cluster.create(rollout_spec("old", strategy="canary"))
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})
        before = {task.id for task in cluster.running(service_id)}

        await cluster.change(service_id, rollout_spec("new", strategy="canary"))
        await cluster.settle(lambda: rollout(cluster, service_id).is_finished)

        assert before == {task.id for task in cluster.running(service_id)}
        service = cluster.service(service_id)
        assert service.spec.TaskTemplate.ContainerSpec.Image == "old"
        assert service.update_status.State == "rollback_paused"
        assert "web.1." in service.update_status.Message


async def test_failed_stable_task_is_replaced_by_a_stable_task() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, strategy="canary", steps="25:pause")
        await cluster.settle(lambda: rollout(cluster, service_id).state is RolloutState.PAUSED)
        lost = next(t for t in cluster.running(service_id) if t.spec.ContainerSpec.Image == "old")

        await cluster.agents[lost.node_id].report(lost.id, S.FAILED)
        await cluster.settle(
            lambda: (
                lost.id not in {task.id for task in cluster.running(service_id)}
                and images(cluster, service_id) == {"old": 4, "new": 1}
            )
        )

        assert rollout(cluster, service_id).state is RolloutState.PAUSED


async def test_blue_green_starts_a_full_set_and_switches_all_traffic() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, strategy="blue-green", bake="30s")
        shares = set()

        def is_baking() -> bool:
            shares.add(rollout(cluster, service_id).share)
            return rollout(cluster, service_id).state is RolloutState.BAKING

        await cluster.settle(is_baking)

        assert shares == {0, 100}
        assert images(cluster, service_id) == {"old": 4, "new": 4}


async def test_retry_restarts_an_aborted_rollout_at_its_first_step() -> None:
    async with service_cluster() as cluster:
        env = cluster.cluster.env
        service_id = await start_rollout(cluster, strategy="canary", steps="25:pause,50:pause,100")
        await cluster.settle(lambda: rollout(cluster, service_id).state is RolloutState.PAUSED)
        with pytest.raises(NothingToRetry):
            await retry_rollout(env, service_id, user("somebody"))

        await control_rollout(env, service_id, RolloutCommand.ABORT)
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})
        await retry_rollout(env, service_id, user("somebody"))
        await cluster.settle(lambda: rollout(cluster, service_id).state is RolloutState.PAUSED)

        assert images(cluster, service_id) == {"old": 4, "new": 1}
        assert (rollout(cluster, service_id).step, rollout(cluster, service_id).share) == (0, 25)


async def test_docker_service_rollback_aborts() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, strategy="canary", steps="25:pause")
        await cluster.settle(lambda: rollout(cluster, service_id).state is RolloutState.PAUSED)

        version = cluster.service(service_id).meta.version_index
        await roll_back_service(cluster.cluster.env, service_id, version, user("ann@host"))
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})

        assert rollout(cluster, service_id).state is RolloutState.ABORTED


async def test_new_update_replaces_the_canary_and_keeps_the_stable_side() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, strategy="canary", steps="25:pause")
        await cluster.settle(lambda: rollout(cluster, service_id).state is RolloutState.PAUSED)
        old = {t.id for t in cluster.running(service_id) if t.spec.ContainerSpec.Image == "old"}

        await cluster.change(service_id, rollout_spec("newer", strategy="canary", steps="25:pause"))
        await cluster.settle(
            lambda: (
                images(cluster, service_id) == {"old": 4, "newer": 1}
                and rollout(cluster, service_id).state is RolloutState.PAUSED
            )
        )
        await cluster.change(service_id, rollout_spec("old", strategy="canary", steps="25:pause"))
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})

        assert rollout(cluster, service_id).is_finished
        assert old == {task.id for task in cluster.running(service_id)}


async def test_scaling_in_a_canary_scales_the_stable_side() -> None:
    async with service_cluster() as cluster:
        labels = {"strategy": "canary", "steps": "25:pause"}
        service_id = await start_rollout(cluster, **labels)
        await cluster.settle(lambda: rollout(cluster, service_id).state is RolloutState.PAUSED)

        await cluster.change(service_id, rollout_spec("new", 8, **labels))
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 8, "new": 2})
        await cluster.change(service_id, rollout_spec("new", 4, **labels))
        await cluster.settle(lambda: images(cluster, service_id)["old"] == 4)


async def test_passing_checks_let_a_rollout_continue() -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.values["errors"] = 1.0

        service_id = await start_rollout(cluster, **ANALYSED)
        await cluster.settle(lambda: images(cluster, service_id) == {"new": 4})

        assert "web[.]1[.]" in cluster.metrics_provider.queries[0]


async def test_failing_check_aborts_the_rollout() -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.values["errors"] = 7.0

        service_id = await start_rollout(cluster, **ANALYSED)
        await cluster.settle(lambda: rollout(cluster, service_id).is_finished)

        assert "check errors failed: 7 is not < 2" in rollout(cluster, service_id).reason
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})


@pytest.mark.parametrize("is_down", [True, False])
async def test_without_data_nothing_is_promoted(is_down: bool) -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.values["errors"] = None
        cluster.metrics_provider.is_down = is_down

        service_id = await start_rollout(cluster, **ANALYSED)
        await cluster.settle(lambda: rollout(cluster, service_id).state is RolloutState.PAUSED)

        assert "check errors" in rollout(cluster, service_id).reason
        assert images(cluster, service_id) == {"old": 4, "new": 1}


async def test_missing_data_is_tolerated_until_the_step_ends() -> None:
    async with service_cluster() as cluster:
        cluster.failover_skew_s = 0  # a leader that is ahead would end the step without data
        cluster.metrics_provider.values["errors"] = None
        service_id = await start_rollout(cluster, **ANALYSED)
        await cluster.settle(lambda: len(cluster.metrics_provider.queries) > 2)
        assert rollout(cluster, service_id).state is RolloutState.HOLDING

        cluster.metrics_provider.values["errors"] = 1.0

        await cluster.settle(lambda: images(cluster, service_id) == {"new": 4})
