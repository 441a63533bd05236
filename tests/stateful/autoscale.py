"""The properties of autoscaled services."""

from __future__ import annotations

from math import ceil

from msgspec.structs import replace

from manager.state.objects.service import Service
from skep.api.types.services import ServiceSpec
from tests.stateful.cluster import Cluster
from tests.stateful.invariants import rollout_of

MAX = 4
_TARGET = 10
LABELS = {
    "skep.autoscale.min": "0",
    "skep.autoscale.max": str(MAX),
    "skep.autoscale.prometheus": "http://prometheus",
    "skep.autoscale.query": "backlog",
    "skep.autoscale.query.target": str(_TARGET),
    "skep.autoscale.down-window": "6s",
}


def is_autoscaled(service: Service) -> bool:
    return LABELS.keys() <= service.spec.Labels.keys()


def with_autoscaling(spec: ServiceSpec) -> ServiceSpec:
    return replace(spec, Labels=spec.Labels | LABELS)


def check_counts(cluster: Cluster, last_seen: dict[str, Service]) -> None:
    """Check that counts stay within bounds, and change only by decisions; record the services."""
    services = {service.id: service for service in cluster.services if is_autoscaled(service)}
    for service in services.values():
        name, count = service.spec.Name, service.spec.Mode.Replicated.Replicas
        assert 0 <= count <= MAX, f"{name} has {count} replicas"
        before = last_seen.get(service.id)
        if before is None:
            continue
        if service.scaling_decisions[-1:] == before.scaling_decisions[-1:]:
            assert service.spec.Mode == before.spec.Mode, f"the count of {name} was reset"
        else:
            assert count == service.scaling_decisions[-1].To, f"{name} lost a decision"
    last_seen.clear()
    last_seen.update(services)


def check_load_is_met(cluster: Cluster) -> None:
    """Check, at rest, that each count follows the load."""
    needed = min(ceil(cluster.leader.metrics.values["backlog"] / _TARGET), MAX)
    for service in filter(is_autoscaled, cluster.services):
        expected = needed if rollout_of(cluster.view, service) is None else max(needed, 1)
        assert service.spec.Mode.Replicated.Replicas == expected, f"{service.spec.Name} is stuck"
