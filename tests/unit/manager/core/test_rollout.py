"""Rollouts without a cluster: policies from labels, weights for shares, the state machine."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from api.cluster_errors import InvalidSpec
from api.types.services import ServiceSpec
from manager.core.objects.rollout import Rollout, RolloutState, Step
from manager.core.objects.task import Task
from manager.core.rollout.checks import with_tasks
from manager.core.rollout.machine import (
    InvalidTransition,
    RolloutCommand,
    TaskCounts,
    advance,
    apply_command,
    desired_canaries,
)
from manager.core.rollout.policy import FULL, policy_of, validate_labels
from manager.core.rollout.shares import side_weights

S = RolloutState
SECOND = 10**9


def policy(**labels: str):
    named = {f"skep.rollout.{key.replace('_', '-')}": text for key, text in labels.items()}
    validate_labels(named, {})
    return policy_of(ServiceSpec(Name="web", Labels=named))


def test_steps_are_shares_with_a_time_or_a_gate() -> None:
    found = policy(strategy="canary", steps="10:5m, 50:pause").steps

    assert (Step(10, 300 * SECOND), Step(50), Step(100)) == found


@pytest.mark.parametrize(
    ("labels", "why"),
    [
        ({"strategy": "fast"}, "expected rolling or canary or blue-green, not 'fast'"),
        ({"strategy": "canary", "steps": "50,10"}, "each share must be larger"),
        ({"strategy": "canary", "steps": "10:soon"}, "'soon' is not a duration"),
        ({"strategy": "canary", "steps": "110"}, "cannot exceed 100"),
        ({"strategy": "canary", "replicas": "0"}, "neither match, full nor a positive number"),
        ({"steps": "10"}, "it needs skep.rollout.strategy"),
        ({"strategy": "canary", "check.a": "x < 1"}, "it needs skep.rollout.prometheus"),
        (
            {"strategy": "canary", "prometheus": "http://p:9090", "check.a": "sum(x"},
            "label skep.rollout.check.a: unclosed left parenthesis",
        ),
        (
            {"strategy": "canary", "prometheus": "http://p:9090", "check.a": "sum(x)"},
            "expected a comparison",
        ),
        ({"strategy": "canary", "prometheus": "file:///etc"}, "is not an address"),
    ],
)
def test_what_cannot_be_obeyed_is_refused_by_the_name_of_its_label(
    labels: dict[str, str], why: str
) -> None:
    with pytest.raises(InvalidSpec, match=why.replace("(", r"\(")):
        policy(**labels)


@given(share=st.integers(1, 99), canaries=st.integers(1, 40), stables=st.integers(1, 100))
def test_weights_give_each_side_its_share(share: int, canaries: int, stables: int) -> None:
    """Within a percentage point, and in few enough slots for the nodes' tables."""
    new, old = side_weights(share, canaries, stables)
    total = new * canaries + old * stables

    assert abs(100 * new * canaries - share * total) <= total
    assert total <= 5100


@pytest.mark.parametrize(
    ("given_", "expected"),
    [((0, 3, 5), (0, 1)), ((100, 3, 5), (1, 0)), ((50, 0, 5), (0, 1)), ((50, 2, 0), (1, 0))],
)
def test_a_side_that_is_alone_gets_all(
    given_: tuple[int, int, int], expected: tuple[int, int]
) -> None:
    assert expected == side_weights(*given_)


STEPS = [Step(10, 60 * SECOND), Step(50), Step(100)]
BEGUN = Rollout(id="s1", steps=STEPS, bake_ns=60 * SECOND, deadline_ns=600 * SECOND)


def test_new_tasks_are_as_many_as_the_share_and_at_least_one() -> None:
    steps = [replace(BEGUN, step=number) for number in range(3)]

    assert [1, 2, 4] == [desired_canaries(each, 4) for each in steps]
    assert 4 == desired_canaries(replace(BEGUN, canaries=FULL), 4)


def test_a_canary_that_is_never_ready_is_given_up() -> None:
    late, _ = advance(BEGUN, TaskCounts(replicas=4, ready=0), 600 * SECOND)

    assert (S.ABORTED, "only 0 of 1 new tasks became ready in time") == (late.state, late.reason)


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
def test_whatever_happens_traffic_goes_to_new_tasks_only_while_they_are_there(
    events: list[RolloutCommand | TaskCounts],
) -> None:
    """And it always comes to an end, once the tasks are ready and somebody opens the gates."""
    rollout, now_ns = BEGUN, 0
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

    assert rollout.is_over


def test_a_side_without_tasks_is_nobody_in_a_query() -> None:
    task = Task(id="t1", service_name="web", slot=2)

    assert 'a{t=~"web[.]2[.]t1"} - a{t=~"[.]"}' == with_tasks(
        'a{t=~"$canary"} - a{t=~"$stable"}', [task], []
    )
