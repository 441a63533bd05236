"""The state machine of an exec instance; an invalid start gets Docker's error message."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct
from msgspec.structs import replace

from skep.api.errors import Conflict


class ExecPhase(StrEnum):
    """The phase of an exec instance; an exited instance cannot be started again."""

    CREATED = "created"
    STARTING = "starting"
    RUNNING = "running"
    EXITED = "exited"


class ExecEvent(StrEnum):
    """An event in an instance's lifecycle."""

    START = "start"
    STARTED = "started"
    FAILED = "failed"
    EXITED = "exited"


_TRANSITIONS: dict[tuple[ExecPhase, ExecEvent], ExecPhase] = {
    (ExecPhase.CREATED, ExecEvent.START): ExecPhase.STARTING,
    (ExecPhase.STARTING, ExecEvent.STARTED): ExecPhase.RUNNING,
    (ExecPhase.STARTING, ExecEvent.FAILED): ExecPhase.EXITED,
    (ExecPhase.RUNNING, ExecEvent.EXITED): ExecPhase.EXITED,
}


class ExecState(Struct, frozen=True):
    """An exec's phase, PID and exit code; `exit_code` is None until the process exits."""

    phase: ExecPhase = ExecPhase.CREATED
    pid: int = 0
    exit_code: int | None = None


def advance(
    exec_id: str, state: ExecState, event: ExecEvent, *, pid: int = 0, exit_code: int | None = None
) -> ExecState:
    """Return the state after an event.

    Errors:  Conflict for a second start; AssertionError for any other invalid transition, which
             is a bug in the engine.
    """
    phase = _TRANSITIONS.get((state.phase, event))
    if phase is None:
        if event is ExecEvent.START:
            if state.phase is ExecPhase.EXITED:
                raise Conflict(f"Error: Exec command {exec_id} has already run")
            raise Conflict(f"Error: Exec command {exec_id} is already running")
        raise AssertionError(f"exec {exec_id}: {event} while {state.phase}")
    match phase:
        case ExecPhase.RUNNING:
            return replace(state, phase=phase, pid=pid)
        case ExecPhase.EXITED:
            return replace(state, phase=phase, exit_code=exit_code)
        case _:
            return replace(state, phase=phase)
