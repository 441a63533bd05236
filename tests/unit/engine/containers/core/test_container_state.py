"""The container state machine, transition by transition."""

from __future__ import annotations

import itertools

import pytest

from engine.containers.core.container_state import (
    TRANSITIONS,
    LifecycleEvent,
    LifecycleState,
    NotRunning,
    Status,
    apply_event,
    next_status,
    transition_error,
)
from skep.api.errors import Conflict, NotModified

CELLS = list(itertools.product(Status, LifecycleEvent))


@pytest.mark.parametrize(("status", "event"), [cell for cell in CELLS if cell not in TRANSITIONS])
def test_invalid_transition_raises_with_a_message(status: Status, event: LifecycleEvent) -> None:
    with pytest.raises((Conflict, NotModified)) as raised:
        next_status(status, event, "c1")

    assert raised.value.message


@pytest.mark.parametrize(("status", "event"), list(TRANSITIONS))
def test_valid_transition_returns_the_next_status(status: Status, event: LifecycleEvent) -> None:
    assert TRANSITIONS[status, event] == next_status(status, event, "c1")


def test_every_status_can_be_reached_and_left() -> None:
    reached = set(TRANSITIONS.values()) | {Status.CREATED}
    left = {status for (status, _), target in TRANSITIONS.items() if target is not status}

    assert reached == set(Status)
    assert left == set(Status)


def test_starting_a_running_container_is_not_modified() -> None:
    assert isinstance(transition_error(Status.RUNNING, LifecycleEvent.START, "c1"), NotModified)


@pytest.mark.parametrize("status", [Status.CREATED, Status.EXITED, Status.DEAD, Status.REMOVING])
def test_signalling_a_stopped_container_raises_not_running(status: Status) -> None:
    """Clients match on this message."""
    with pytest.raises(NotRunning, match="container c1 is not running"):
        next_status(status, LifecycleEvent.SIGNAL, "c1")


def test_removing_a_running_container_suggests_stop_or_force() -> None:
    message = "container is running: stop the container before removing or force remove"

    assert message == transition_error(Status.RUNNING, LifecycleEvent.REMOVE, "c1").message


def test_apply_event_updates_other_fields() -> None:
    state = LifecycleState(status=Status.RUNNING, pid=7)

    ended = apply_event(state, LifecycleEvent.EXIT, "c1", pid=0, exit_code=3)

    assert ended == LifecycleState(status=Status.EXITED, exit_code=3)


@pytest.mark.parametrize("status", list(Status))
def test_restarting_counts_as_running_but_has_no_process(status: Status) -> None:
    """Api 1.56: Running is true while restarting."""
    state = LifecycleState(status=status)

    assert state.is_running == (status in {"running", "paused", "restarting"})
    assert state.has_process == (status in {"running", "paused"})
