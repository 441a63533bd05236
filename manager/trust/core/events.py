"""Convert changes of the trust policy, and failed checks, into events."""

from __future__ import annotations

from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.objects.cluster import Cluster
from manager.state.objects.service import Service


def to_policy_event(event: StoreEvent) -> ObjectEvent | None:
    """Return the event for a new or removed policy; None for any other change of the cluster."""
    cluster: Cluster = event.object
    policy = cluster.trust_policy
    if event.old is None or policy == event.old.trust_policy:
        return None
    if policy is None:
        return ObjectEvent("trust", "remove", cluster.id, {"name": "policy"})
    attributes = {"name": "policy", "rules": str(len(policy.Rules))}
    return ObjectEvent("trust", "update", cluster.id, attributes)


def to_untrusted_event(event: StoreEvent) -> ObjectEvent | None:
    """Return the event for a service whose image has just failed a check."""
    service = event.object
    if not isinstance(service, Service) or service.is_removed or not service.image_checks:
        return None
    check = service.image_checks[-1]
    if not check.problem or (event.old is not None and event.old.image_checks[-1:] == [check]):
        return None
    attributes = {"name": service.spec.Name, "image": check.image, "reason": check.problem}
    return ObjectEvent("service", "untrusted", service.id, attributes)
