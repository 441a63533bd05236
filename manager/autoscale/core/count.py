"""The replica count of an autoscaled service, which is preserved across updates and rollbacks.

The count is stored in the spec, where Docker's clients read it. Only the autoscaler and an explicit
request such as `docker service scale` change it.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.core.spec_versions import keep_count, with_replica_count
from manager.state.core.additions import FIELDS
from manager.state.core.query import View
from manager.state.objects.service import Service
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.autoscale import get_policy
from skep.api.labels.table.autoscale import AUTOSCALE_MAX, AUTOSCALE_MIN, AUTOSCALE_PAUSED
from skep.api.types.cluster.autoscale import ScalingDecision
from skep.api.types.services import ServiceSpec

MAX_DECISIONS: Final = 10


def without_replica_count(spec: ServiceSpec) -> ServiceSpec:
    """Return a spec with its autoscaled replica count zeroed, so that comparisons ignore it."""
    return spec if get_policy(spec) is None else with_replica_count(spec, 0)


def is_replicas_only_change(old: ServiceSpec, new: ServiceSpec) -> bool:
    """Return whether an update changes only the count of an autoscaled service."""
    return old.Mode != new.Mode and without_replica_count(old) == without_replica_count(new)


def can_store_decisions(view: View) -> bool:
    """Return whether the cluster's schema supports storing scaling decisions.

    A service may have autoscaling labels under an older schema, if an older manager accepted them.
    """
    return view.schema >= FIELDS[Service]["scaling_decisions"]


def with_decision(service: Service, decision: ScalingDecision) -> Service:
    """Return the service with a new count. Its revision and update status are unchanged."""
    return replace(
        service,
        spec=with_replica_count(service.spec, decision.To),
        scaling_decisions=[*service.scaling_decisions, decision][-MAX_DECISIONS:],
    )


def resolve_replica_count(
    service: Service, spec: ServiceSpec, sent: ServiceSpec, base: ServiceSpec
) -> tuple[ServiceSpec, list[str]]:
    """Return the spec to store for a client's update, and warnings about its replica count.

    spec:  the normalized spec of the update.
    sent:  the spec as the client sent it.
    base:  the service's spec at the version that the client has read.
    Errors:  InvalidSpec, if the client scales the service beyond its bounds.
    """
    policy, preserved_spec = get_policy(spec), keep_count(service, spec)
    requested = _get_requested_replicas(sent)
    if policy is None or requested is None or requested == get_replicas(base):
        return preserved_spec, []
    if not _is_edited_copy(sent):
        return preserved_spec, describe_ignored_count(sent, preserved_spec)
    if policy.is_paused:
        return spec, []
    if policy.clamp(requested) != requested:
        raise InvalidSpec(
            f"service {spec.Name} is autoscaled from {policy.min_replicas} to "
            f"{policy.max_replicas} replicas, and cannot have {requested}: "
            f"change {AUTOSCALE_MIN} or {AUTOSCALE_MAX}, or set {AUTOSCALE_PAUSED}=true"
        )
    return spec, [
        f"service {spec.Name} is autoscaled, so its count will follow the load again: "
        f"set {AUTOSCALE_PAUSED}=true to keep it"
    ]


def describe_ignored_count(sent: ServiceSpec, stored: ServiceSpec) -> list[str]:
    """Return a warning if the stored replica count differs from the requested count."""
    requested, count = _get_requested_replicas(sent), get_replicas(stored)
    if requested in (None, count):
        return []
    return [f"service {stored.Name} is autoscaled, and has {count} replicas instead of {requested}"]


def _get_requested_replicas(sent: ServiceSpec) -> int | None:
    return None if sent.Mode.Replicated is None else sent.Mode.Replicated.Replicas


def _is_edited_copy(sent: ServiceSpec) -> bool:
    """Return whether a client's spec is an edited copy of the stored spec, not built from a file.

    `docker service scale` and `docker stack deploy` call the same API endpoint. The `Runtime` field
    tells them apart: every stored spec has it, and a stack file cannot set it.
    """
    return bool(sent.TaskTemplate.Runtime)
