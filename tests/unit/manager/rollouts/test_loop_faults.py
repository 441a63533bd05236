"""Faults and interventions during a rollout never stop an old task or promote a new one."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest
from msgspec.structs import replace

from manager.rollouts.core.machine import RolloutCommand
from manager.services.remove import remove_service
from manager.services.revisions import roll_back_to_revision
from manager.services.update import roll_back_service
from manager.state.objects.node import Node
from manager.state.objects.rollout import RolloutState
from skep.api.errors import Conflict
from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import Placement, RestartPolicy
from tests.fakes.access import user
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.orchestrator.core.world import replicas, spec
from tests.unit.manager.rollouts.harness import (
    ANALYSED,
    GATED,
    S,
    down,
    fail_new,
    images,
    rollout,
    rollout_spec,
    send_command,
    start_rollout,
    wait_for_state,
)

pytestmark = pytest.mark.usefixtures("leaders")
R = RolloutState


def task_ids_of(cluster: ServiceCluster, service_id: str, image: str) -> set[str]:
    tasks = cluster.running(service_id)
    return {task.id for task in tasks if task.spec.ContainerSpec.Image == image}


@pytest.mark.parametrize(
    ("state", "labels"),
    [
        (R.STARTING, GATED),
        (R.HOLDING, {"strategy": "canary", "steps": "25:1h"}),
        (R.PAUSED, GATED),
        (R.BAKING, {"strategy": "blue-green"}),
    ],
)
async def test_docker_service_rollback_in_any_state_keeps_the_old_tasks(
    state: RolloutState, labels: dict[str, str]
) -> None:
    async with service_cluster() as cluster:
        if state is R.STARTING:
            fail_new(cluster, S.STARTING)
        service_id = await start_rollout(cluster, **labels)
        old = task_ids_of(cluster, service_id, "old")
        await wait_for_state(cluster, service_id, state)

        version = cluster.service(service_id).meta.version_index
        await roll_back_service(cluster.cluster.env, service_id, version)
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})

        assert old == task_ids_of(cluster, service_id, "old")
        assert R.ABORTED is rollout(cluster, service_id).state


async def test_docker_service_rollback_after_completion_is_a_plain_rollback() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, strategy="blue-green", bake="1s")
        await wait_for_state(cluster, service_id, R.COMPLETED)

        version = cluster.service(service_id).meta.version_index
        await roll_back_service(cluster.cluster.env, service_id, version)

        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})


def drained(node: Node) -> Node:
    return replace(node, spec=replace(node.spec, Availability="drain"))


@pytest.mark.parametrize("fault", [drained, down])
async def test_canary_that_loses_its_node_is_rescheduled_as_a_canary(
    fault: Callable[[Node], Node],
) -> None:
    async with service_cluster(workers=3) as cluster:
        service_id = await start_rollout(cluster, **GATED)
        await wait_for_state(cluster, service_id, R.PAUSED)
        (lost,) = (t for t in cluster.running(service_id) if t.spec.ContainerSpec.Image == "new")

        if fault is down:
            await cluster.agents[lost.node_id].disconnect()
        await cluster.cluster.change_node(lost.node_id, fault)
        await cluster.settle(
            lambda: (
                images(cluster, service_id) == {"old": 4, "new": 1}
                and lost.node_id not in {task.node_id for task in cluster.running(service_id)}
            )
        )

        assert R.PAUSED is rollout(cluster, service_id).state


async def test_step_restarts_when_its_canary_stops() -> None:
    async with service_cluster(workers=1) as cluster:
        service_id = await start_rollout(cluster, strategy="canary", steps="25:5s,50:pause")
        await wait_for_state(cluster, service_id, R.HOLDING)
        fail_new(cluster, S.STARTING)

        (lost,) = task_ids_of(cluster, service_id, "new")
        await cluster.agents["w1"].report(lost, S.SHUTDOWN)
        until_s = cluster.clock.now_s() + 20
        await cluster.settle(lambda: cluster.clock.now_s() > until_s)

        assert (
            rollout(cluster, service_id).state,
            rollout(cluster, service_id).step,
        ) == (R.STARTING, 0)


async def test_canary_that_fails_at_a_gate_aborts_the_rollout() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **GATED)
        await wait_for_state(cluster, service_id, R.PAUSED)
        old = task_ids_of(cluster, service_id, "old")

        (canary,) = (t for t in cluster.running(service_id) if t.spec.ContainerSpec.Image == "new")
        await cluster.agents[canary.node_id].report(canary.id, S.FAILED)
        await wait_for_state(cluster, service_id, R.ABORTED)

        assert old == task_ids_of(cluster, service_id, "old")


async def test_check_that_fails_at_a_gate_aborts_the_rollout() -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.values["errors"] = 1.0
        service_id = await start_rollout(cluster, **{**ANALYSED, "steps": "25:pause"})
        await wait_for_state(cluster, service_id, R.PAUSED)

        cluster.metrics_provider.values["errors"] = 7.0

        await wait_for_state(cluster, service_id, R.ABORTED)


async def test_only_one_of_two_promotions_of_a_step_succeeds() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **GATED)
        await wait_for_state(cluster, service_id, R.PAUSED)

        await send_command(cluster, service_id, RolloutCommand.PROMOTE, step=1)
        await wait_for_state(cluster, service_id, R.PAUSED)
        with pytest.raises(Conflict, match="the rollout is at step 2, not 1"):
            await send_command(cluster, service_id, RolloutCommand.PROMOTE, step=1)

        assert images(cluster, service_id) == {"old": 4, "new": 2}


async def test_promotion_is_refused_while_baking() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, strategy="blue-green", steps="0:pause,100")
        await wait_for_state(cluster, service_id, R.PAUSED)
        await send_command(cluster, service_id, RolloutCommand.PROMOTE)
        await wait_for_state(cluster, service_id, R.BAKING)

        with pytest.raises(Conflict, match="cannot promote a rollout that is baking"):
            await send_command(cluster, service_id, RolloutCommand.PROMOTE)
        assert images(cluster, service_id) == {"old": 4, "new": 4}
        await send_command(cluster, service_id, RolloutCommand.COMPLETE)
        await cluster.settle(lambda: images(cluster, service_id) == {"new": 4})


async def test_version_that_failed_once_can_be_tried_again_whatever_its_restart_policy() -> None:
    def without_restart(image: str):
        service_spec = spec(replicas(4), image=image, restart=RestartPolicy(Condition="none"))
        return replace(service_spec, Labels=rollout_spec("", **GATED).Labels)

    async with service_cluster() as cluster:
        service_id = await cluster.create(without_restart("old"))
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})
        fail_new(cluster)
        await cluster.change(service_id, without_restart("new"))
        await wait_for_state(cluster, service_id, R.ABORTED)
        for agent in cluster.agents.values():
            agent.outcome = lambda _: S.RUNNING

        await cluster.change(service_id, without_restart("new"))

        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4, "new": 1})


async def test_on_fail_pause_keeps_new_tasks_without_traffic_until_resume() -> None:
    async with service_cluster() as cluster:
        fail_new(cluster)
        service_id = await start_rollout(cluster, **GATED, on_fail="pause")
        await wait_for_state(cluster, service_id, R.PAUSED)
        assert "failed" in rollout(cluster, service_id).reason
        assert rollout(cluster, service_id).share == 0

        for agent in cluster.agents.values():
            agent.outcome = lambda _: S.RUNNING
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4, "new": 1})
        await send_command(cluster, service_id, RolloutCommand.RESUME)

        await cluster.settle(lambda: rollout(cluster, service_id).share == 25)


@pytest.mark.slow_cases
async def test_step_duration_holds_with_a_leader_whose_clock_is_behind() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, strategy="canary", steps="25:60s,50:pause")
        await wait_for_state(cluster, service_id, R.HOLDING)
        started_s = cluster.clock.now_s()

        await cluster.depose()
        cluster.behind_s = 300
        cluster.advance(0)
        cluster.lead()
        await wait_for_state(cluster, service_id, R.PAUSED)

        assert 50 <= cluster.clock.now_s() - started_s <= 75


@pytest.mark.parametrize("leaders", ["one leader"], indirect=True)  # a failover resets the skew
async def test_leader_whose_clock_is_ahead_promotes_no_step_without_data() -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.values["errors"] = None
        service_id = await start_rollout(cluster, **ANALYSED)
        await wait_for_state(cluster, service_id, R.HOLDING)
        started_s = cluster.clock.now_s()

        await cluster.depose()
        cluster.behind_s = -300
        cluster.advance(0)
        cluster.lead()
        await wait_for_state(cluster, service_id, R.PAUSED)

        assert cluster.clock.now_s() - started_s < 10  # the step's duration
        assert images(cluster, service_id) == {"old": 4, "new": 1}


async def test_concurrent_update_and_abort_converge_on_the_spec() -> None:
    """Whichever change wins, the running tasks end up matching the service's spec."""
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **GATED)
        await wait_for_state(cluster, service_id, R.PAUSED)

        await asyncio.gather(
            cluster.change(service_id, rollout_spec("newer", 6, strategy="blue-green", bake="1s")),
            send_command(cluster, service_id, RolloutCommand.ABORT),
            return_exceptions=True,
        )
        service_spec = cluster.service(service_id).spec
        image = service_spec.TaskTemplate.ContainerSpec.Image

        count = service_spec.Mode.Replicated.Replicas
        await cluster.settle(lambda: images(cluster, service_id) == {image: count})


async def test_rolling_update_replaces_a_canary() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **GATED)
        await wait_for_state(cluster, service_id, R.PAUSED)

        await cluster.change(service_id, rollout_spec("newer"))

        await cluster.settle(lambda: images(cluster, service_id) == {"newer": 4})


async def test_canary_ends_when_its_service_returns_to_the_revision_before_it() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **GATED)
        await wait_for_state(cluster, service_id, R.PAUSED)
        old = task_ids_of(cluster, service_id, "old")

        await roll_back_to_revision(cluster.cluster.env, service_id, 1, user("ann@host"))
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})

        assert R.ABORTED is rollout(cluster, service_id).state
        assert old == task_ids_of(cluster, service_id, "old")


async def test_canary_ends_when_its_service_returns_to_a_still_older_revision() -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(rollout_spec("oldest"))
        await cluster.settle(lambda: images(cluster, service_id) == {"oldest": 4})
        await cluster.change(service_id, rollout_spec("old"))
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})
        await cluster.change(service_id, rollout_spec("new", **GATED))
        await wait_for_state(cluster, service_id, R.PAUSED)

        await roll_back_to_revision(cluster.cluster.env, service_id, 1, user("ann@host"))

        await cluster.settle(lambda: images(cluster, service_id) == {"oldest": 4})
        assert R.ABORTED is rollout(cluster, service_id).state


@pytest.mark.parametrize("labels", [{}, GATED])
async def test_baking_version_becomes_the_stable_side_of_the_next_update(
    labels: dict[str, str],
) -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, strategy="blue-green", bake="1h")
        await wait_for_state(cluster, service_id, R.BAKING)

        await cluster.change(service_id, rollout_spec("newer", **labels))

        assert len(task_ids_of(cluster, service_id, "new")) == 4
        assert not task_ids_of(cluster, service_id, "old")
        expected = {"new": 4, "newer": 1} if labels else {"newer": 4}
        await cluster.settle(lambda: images(cluster, service_id) == expected)


async def test_scaling_during_a_canary_keeps_the_update_status() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **GATED)
        await wait_for_state(cluster, service_id, R.PAUSED)

        await cluster.change(service_id, rollout_spec("new", 5, **GATED))

        status = cluster.service(service_id).update_status
        assert status.State == "updating"
        assert status.Message.endswith("paused (waits to be promoted)")


async def test_scaling_down_takes_slots_without_a_canary_first() -> None:
    async with service_cluster(workers=3) as cluster:
        service_id = await start_rollout(cluster, **GATED)
        await wait_for_state(cluster, service_id, R.PAUSED)
        canary = task_ids_of(cluster, service_id, "new")

        for count in (3, 2, 1):
            await cluster.change(service_id, rollout_spec("new", count, **GATED))
            await cluster.settle(
                lambda n=count: images(cluster, service_id) == {"old": n, "new": 1}
            )

            assert canary == task_ids_of(cluster, service_id, "new")


async def test_identical_update_does_not_change_a_rollout() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **GATED)
        await wait_for_state(cluster, service_id, R.PAUSED)
        before = rollout(cluster, service_id)

        await cluster.change(service_id, rollout_spec("new", **GATED))

        assert before == rollout(cluster, service_id)


async def test_max_failure_ratio_applies_to_new_tasks() -> None:
    def tolerant(image: str):
        service_spec = rollout_spec(image, strategy="blue-green", steps="0:pause,100")
        return replace(service_spec, UpdateConfig=UpdateConfig(MaxFailureRatio=0.25))

    async with service_cluster() as cluster:
        service_id = await cluster.create(tolerant("old"))
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})
        await cluster.change(service_id, tolerant("new"))
        await wait_for_state(cluster, service_id, R.PAUSED)

        new = [t for t in cluster.running(service_id) if t.spec.ContainerSpec.Image == "new"]
        await cluster.agents[new[0].node_id].report(new[0].id, S.FAILED)
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4, "new": 4})
        assert R.PAUSED is rollout(cluster, service_id).state
        await cluster.agents[new[1].node_id].report(new[1].id, S.FAILED)

        await wait_for_state(cluster, service_id, R.ABORTED)


@pytest.mark.slow_cases
async def test_unschedulable_canary_continues_once_a_node_matches() -> None:
    async with service_cluster() as cluster:
        labels = {"strategy": "canary", "steps": "25:1s,100", "bake": "1s"}
        service_id = await cluster.create(rollout_spec("old", **labels))
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})
        service_spec = rollout_spec("new", **labels)
        placement = Placement(Constraints=["node.labels.disk==ssd"])
        template = replace(service_spec.TaskTemplate, Placement=placement)
        await cluster.change(service_id, replace(service_spec, TaskTemplate=template))
        until_s = cluster.clock.now_s() + 60
        await cluster.settle(lambda: cluster.clock.now_s() > until_s)
        assert images(cluster, service_id) == {"old": 4}

        await cluster.cluster.change_node(
            "w2", lambda n: replace(n, spec=replace(n.spec, Labels={"disk": "ssd"}))
        )

        await cluster.settle(lambda: images(cluster, service_id) == {"new": 4})


@pytest.mark.parametrize("state", [R.STARTING, R.HOLDING, R.BAKING])
async def test_service_that_is_removed_in_its_rollout_leaves_nothing(state: RolloutState) -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.values["errors"] = 1.0
        service_id = await start_rollout(cluster, **{**ANALYSED, "bake": "1h"})
        await wait_for_state(cluster, service_id, state)

        await remove_service(cluster.cluster.env, service_id)

        await cluster.settle(lambda: not cluster.tasks(service_id))
        await cluster.settle(lambda: service_id not in cluster.store.view().rollouts)
        other = await start_rollout(cluster, **GATED)
        await wait_for_state(cluster, other, R.PAUSED)
