"""Rollouts without a cluster: weights for shares, and the state machine."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from manager.rollouts.core.checks import substitute_task_names
from manager.rollouts.core.machine import (
    InvalidTransition,
    RolloutCommand,
    TaskCounts,
    Verdict,
    advance,
    apply_analysis,
    apply_command,
)
from manager.rollouts.core.traffic import compute_side_weights
from manager.state.objects.rollout import Analysis, Rollout, RolloutState, Step
from manager.state.objects.task import Task
from manager.state.queries.rollouts import desired_canaries
from skep.api.labels.table.rollouts import FULL_SET
from tests.unit.manager.rollouts.harness import SECOND

S = RolloutState


@given(share=st.integers(1, 99), canaries=st.integers(1, 40), stables=st.integers(1, 100))
def test_weights_give_each_side_its_share(share: int, canaries: int, stables: int) -> None:
    """The error is within a percentage point, and the weights fit the nodes' tables."""
    new, old = compute_side_weights(share, canaries, stables)
    total = new * canaries + old * stables

    assert abs(100 * new * canaries - share * total) <= total
    assert total <= 5100


@pytest.mark.parametrize("share", [1, 10, 25, 33, 50, 75, 90])
def test_weights_keep_the_share_of_a_service_with_thousands_of_tasks(share: int) -> None:
    canaries, stables = 100 * share, 10_000
    new, old = compute_side_weights(share, canaries, stables)
    total = new * canaries + old * stables

    assert abs(100 * new * canaries - share * total) <= total
    assert total <= 5 * (canaries + stables)


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [((0, 3, 5), (0, 1)), ((100, 3, 5), (1, 0)), ((50, 0, 5), (0, 1)), ((50, 2, 0), (1, 0))],
)
def test_only_side_with_tasks_or_share_gets_all_traffic(
    arguments: tuple[int, int, int], expected: tuple[int, int]
) -> None:
    assert compute_side_weights(*arguments) == expected


STEPS = [Step(10, 60 * SECOND), Step(50), Step(100)]
STARTED = Rollout(id="s1", steps=STEPS, bake_ns=60 * SECOND, deadline_ns=600 * SECOND)


def test_canary_count_follows_the_share_and_is_at_least_one() -> None:
    steps = [replace(STARTED, step=number) for number in range(3)]

    assert [desired_canaries(rollout, 4) for rollout in steps] == [1, 2, 4]
    assert desired_canaries(replace(STARTED, canaries=FULL_SET), 4) == 4


def test_rollout_aborts_when_canaries_miss_the_deadline() -> None:
    timed_out, _ = advance(STARTED, TaskCounts(replicas=4, ready=0), 600 * SECOND)

    assert (
        timed_out.state,
        timed_out.reason,
    ) == (S.ABORTED, "only 0 of 1 new tasks became ready in time")


@given(
    st.lists(
        st.one_of(
            st.sampled_from(RolloutCommand),
            st.builds(
                TaskCounts,
                replicas=st.integers(0, 5),
                ready=st.integers(0, 5),
                failure=st.sampled_from(["", "", "", "a task failed"]),
            ),
        ),
        max_size=40,
    )
)
def test_share_rises_only_when_enough_canaries_are_ready(
    events: list[RolloutCommand | TaskCounts],
) -> None:
    """The rollout also always ends, once the tasks are ready and a user promotes it."""
    rollout, now_ns = STARTED, 0
    for event in events:
        now_ns += 20 * SECOND
        if isinstance(event, RolloutCommand):
            with suppress(InvalidTransition):
                rollout = apply_command(rollout, event, now_ns)
        else:
            before = rollout.share
            rollout, _ = advance(rollout, event, now_ns)
            if rollout.share > before:
                assert (
                    event.ready >= desired_canaries(rollout, event.replicas)
                    or rollout.state is S.BAKING
                )
    for _ in range(20):
        now_ns += 600 * SECOND
        rollout, _ = advance(rollout, TaskCounts(replicas=4, ready=4), now_ns)
        if rollout.state is S.PAUSED:
            rollout = apply_command(rollout, RolloutCommand.PROMOTE, now_ns)

    assert rollout.is_finished


def test_placeholder_of_an_empty_side_matches_no_task() -> None:
    task = Task(id="t1", service_name="web", slot=2)

    assert (
        substitute_task_names('a{t=~"$canary"} - a{t=~"$stable"}', [task], [])
        == 'a{t=~"web[.]2[.]t1"} - a{t=~"[.]"}'
    )


@pytest.mark.parametrize("state", [S.HOLDING, S.BAKING])
def test_tolerated_failure_holds_an_extended_step_that_had_passed(state: RolloutState) -> None:
    analysis, steps = Analysis(webhook="http://approver"), [Step(50, SECOND), Step(100)]
    rollout = Rollout(
        id="web", state=state, share=50, steps=steps, bake_ns=SECOND, analysis=analysis
    )
    counts = TaskCounts(replicas=2, ready=2)
    passed = apply_analysis(rollout, Verdict(), 2 * SECOND)

    held = apply_analysis(passed, Verdict(is_pending=True, tolerated=("webhook",)), 3 * SECOND)

    assert (advance(held, counts, 3 * SECOND)[0], held.reason) == (
        held,
        "waits for webhook to pass",
    )
    recovered = apply_analysis(held, Verdict(), 4 * SECOND)
    assert advance(recovered, counts, 4 * SECOND)[0].state is not state
