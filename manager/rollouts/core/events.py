"""Convert changes of rollouts into events for `docker events`: one for each state and step."""

from __future__ import annotations

from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.objects.rollout import Rollout, RolloutState
from manager.state.objects.service import Service
from manager.state.queries.rollout_reasons import is_halted


def to_rollout_event(service: Service, event: StoreEvent) -> ObjectEvent | None:
    """Return the event for a change of a rollout; None if its state and step are unchanged.

    The event has the type `service`, so that subscribers to service events receive it.
    """
    rollout, old = event.object, event.old
    if old is not None and not has_progressed(old, rollout):
        return None
    attributes = {
        "name": service.spec.Name,
        "revision": str(rollout.canary),
        "step": f"{rollout.step + 1}/{len(rollout.steps)}",
        "share": "" if rollout.is_finished else str(rollout.share),
        "reason": rollout.reason,
    }
    non_empty = {key: value for key, value in attributes.items() if value}
    return ObjectEvent("service", f"rollout_{rollout.state}", rollout.id, non_empty)


def has_progressed(before: Rollout, after: Rollout) -> bool:
    """Return whether a change of a rollout triggers an event and a notification."""
    return _progress_key(before) != _progress_key(after)


def _progress_key(rollout: Rollout) -> tuple[object, ...]:
    # Ignore the canary weight while a step starts: in a global service, it rises with each node.
    share = None if rollout.state is RolloutState.STARTING else rollout.share
    return rollout.canary, rollout.state, rollout.step, share, is_halted(rollout)
