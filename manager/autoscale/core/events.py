"""Convert the autoscaler's decisions into events for `docker events`."""

from __future__ import annotations

from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.objects.service import Service


def to_scaling_event(event: StoreEvent) -> ObjectEvent | None:
    """Return the event for a service's new scaling decision; None for any other change."""
    service, old = event.object, event.old
    if not isinstance(service, Service) or old is None:
        return None
    if service.scaling_decisions[-1:] == old.scaling_decisions[-1:]:
        return None
    decision = service.scaling_decisions[-1]
    attributes = {
        "name": service.spec.Name,
        "replicas.old": str(decision.From),
        "replicas.new": str(decision.To),
        "reason": decision.Reason,
    }
    for metric in decision.Metrics:
        if metric.Total is not None:
            attributes[f"{metric.Name}.total"] = f"{metric.Total:.12g}"
        attributes[f"{metric.Name}.target"] = f"{metric.Target:.12g}"
    return ObjectEvent("service", "autoscale", service.id, attributes)
