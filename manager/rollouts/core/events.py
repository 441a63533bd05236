"""Convert changes of rollouts into events for `docker events`: one for each state and step."""

from __future__ import annotations

from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.objects.service import Service
from manager.state.queries.rollouts import has_progressed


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
