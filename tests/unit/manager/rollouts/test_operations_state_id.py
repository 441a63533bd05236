"""A command with a state's id is refused once the rollout has another state."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.operations import (
    UnseenRolloutState,
    compute_state_id,
    control_rollout,
    inspect_rollout,
)
from manager.state.objects.rollout import Rollout
from skep.api.types.deploys.rollouts import RolloutCheck
from skep.api.types.tasks import TaskState
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.rollouts.harness import start_rollout


@pytest.mark.parametrize("command", ["promote", "promote-full", "resume"])
@pytest.mark.parametrize("has_id", [True, False])
async def test_failure_is_overridden_only_by_a_user_who_saw_it_or_set_no_condition(
    command: str, *, has_id: bool
) -> None:
    async with service_cluster() as cluster:
        env, verb = cluster.cluster.env, RolloutCommand(command)
        ref = await start_rollout(cluster, strategy="canary", steps="25:pause,100", on_fail="pause")
        await cluster.settle(lambda: inspect_rollout(env, ref).State == "paused")
        seen = inspect_rollout(env, ref)
        [task] = [task for task in cluster.running(ref) if task.spec.ContainerSpec.Image == "new"]
        await cluster.agents[task.node_id].report(task.id, TaskState.FAILED)
        await cluster.settle(lambda: inspect_rollout(env, ref).IsHalted)

        with pytest.raises(UnseenRolloutState, match="has changed since you looked"):
            await control_rollout(
                env, ref, verb, seen.NewRevision, seen.Step, state_id=seen.StateID
            )

        failed = inspect_rollout(env, ref)
        assert (failed.IsHalted, failed.Step, failed.Share) == (True, 1, 0)
        state_id = failed.StateID if has_id else ""
        assert not (await control_rollout(env, ref, verb, state_id=state_id)).IsHalted


def test_failing_check_changes_the_id_but_a_new_measurement_does_not() -> None:
    rollout = Rollout(id="s")
    pending = RolloutCheck(Name="errors", State="pending")
    passing = replace(pending, State="passing", Message="1 of 500")
    seen = compute_state_id(rollout, [pending])

    assert compute_state_id(rollout, [passing]) == seen
    assert compute_state_id(rollout, [replace(pending, State="failing")]) != seen
    assert compute_state_id(replace(rollout, failed_checks={"errors": 1}), [passing]) != seen
