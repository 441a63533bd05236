"""The reasons why a rollout is waiting, as stored in `Rollout.reason` and shown to users.

A *gate* is a step that waits for manual promotion.
"""

from __future__ import annotations

from typing import Final

from manager.state.objects.rollout import Rollout, RolloutState
from skep.process.printable import sanitize_line

GATE: Final = "waits to be promoted"
MANUAL_PAUSE: Final = "paused by hand"
NO_REPLICAS: Final = "the service has no replicas"
WAITING_FOR_REQUESTS: Final = "waits until this step has had"
TOO_FEW_REQUESTS: Final = "the deadline passed before this step had"
NO_NODES: Final = "waits for nodes: too few are available for this step"
SMOKE_TEST: Final = "waits for the smoke test"


def is_planned_pause(rollout: Rollout) -> bool:
    """Return whether a rollout is paused at a gate or by a user."""
    return rollout.state is RolloutState.PAUSED and rollout.reason.startswith((GATE, MANUAL_PAUSE))


def is_paused_manually(rollout: Rollout) -> bool:
    """Return whether a user has paused a rollout."""
    return rollout.state is RolloutState.PAUSED and rollout.reason.startswith(MANUAL_PAUSE)


def awaits_capacity(rollout: Rollout) -> bool:
    """Return whether a rollout is waiting because it has no replicas or too few nodes."""
    return rollout.reason in (NO_REPLICAS, NO_NODES)


def is_halted(rollout: Rollout) -> bool:
    """Return whether a rollout is paused by a failure or by missing data."""
    return rollout.state is RolloutState.PAUSED and not is_planned_pause(rollout)


def lacks_requests(rollout: Rollout) -> bool:
    """Return whether a rollout is paused because its step had too few requests."""
    return rollout.state is RolloutState.PAUSED and rollout.reason.startswith(TOO_FEW_REQUESTS)


def pause_reason_with_note(rollout: Rollout, note: str) -> str:
    """Return the reason of a planned pause, followed by a note about its checks."""
    reason = GATE if rollout.reason.startswith(GATE) else MANUAL_PAUSE
    return sanitize_line(f"{reason}; {note}") if note else reason
