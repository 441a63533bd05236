"""Reject or warn about service specs that risk data loss or concurrent writers.

A *hazard* is such a risk, with its remedy. The warnings are for clients that do not show a deploy
plan, such as `docker`.
"""

from __future__ import annotations

from functools import partial

from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    get_service_consumer,
    iter_services_sharing_mount,
    may_have_claims,
)
from manager.orchestrator.claims.core.hazards import build_data_hazard, iter_hazards
from manager.orchestrator.claims.core.labels import list_slot_volumes
from manager.orchestrator.claims.core.mounts import DataKind
from manager.orchestrator.core.dependencies import list_dependencies_on, parse_dependencies
from manager.orchestrator.core.overlap import (
    find_exclusive_source,
    has_several_replicas,
    iter_exclusive_sources,
)
from manager.state.objects.service import Service
from manager.state.queries.mounts import list_mounts
from manager.state.queries.stacks import list_revisions
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.autoscale import is_scaled_automatically
from skep.api.labels.table.autoscale import AUTOSCALING
from skep.api.labels.table.databases import DATABASE
from skep.api.labels.table.rollouts import ROLLOUT_STRATEGY, Strategy
from skep.api.labels.table.services import STATEFUL, VOLUME_USE
from skep.api.types.data.claims import describe_data
from skep.api.types.deploys.hazards import Hazard
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec, UpdateOrder

_TWO_WRITERS = "would run two tasks on one volume"


def check_stateful_service(spec: ServiceSpec) -> None:
    """Validate a service with the label `skep.stateful`. Errors: InvalidSpec."""
    if STATEFUL.read(spec.Labels) and (
        reason := _find_update_problem(spec) or _find_volume_problem(spec)
    ):
        raise STATEFUL.error(reason)


def _find_update_problem(spec: ServiceSpec) -> str:
    strategy = ROLLOUT_STRATEGY.parse(spec.Labels)
    if strategy is not Strategy.ROLLING:
        return f"a {strategy} rollout {_TWO_WRITERS}; use rolling updates"
    for noun, config in (("update", spec.UpdateConfig), ("rollback", spec.RollbackConfig)):
        if config is not None and config.Order == UpdateOrder.START_FIRST:
            return f"the {noun} order start-first {_TWO_WRITERS}; use stop-first"
    return ""


def _find_volume_problem(spec: ServiceSpec) -> str:
    list_volumes = partial(list_slot_volumes, spec.TaskTemplate, spec.Name, spec.Labels)
    volumes = list_volumes(slot=1, other="a")
    if not volumes:
        return "the service has no named, writable volume; mount one with type=volume,src=NAME"
    if volumes != list_volumes(slot=1, other="b"):
        return (
            "a volume's name must not change when the task is replaced; use only the placeholders "
            ".Service.Name, .Service.Labels and .Task.Slot"
        )
    if _may_have_several_slots(spec) and volumes == list_volumes(slot=2, other="a"):
        return (
            f"replicas on one node would share the volume {volumes[0]}; give each its own, "
            f"with a name such as {volumes[0]}-{{{{.Task.Slot}}}}"
        )
    return ""


def _may_have_several_slots(spec: ServiceSpec) -> bool:
    replicas = spec.Mode.Replicated.Replicas if spec.Mode.Replicated is not None else None
    return (replicas or 0) > 1 or any(key.startswith(AUTOSCALING.prefix) for key in spec.Labels)


def explain_database_replicas(
    state: State, service: Service, slot: VolumeConsumer
) -> tuple[str, str] | None:
    """Return the risk and its remedy, if several replicas would run on one database's files."""
    if not _is_multi_replica(service.spec):
        return None
    sources = {*iter_exclusive_sources(state, service, slot)}
    mounts = (m for m in slot.mounts if m.source in sources and not m.is_per_slot)
    if (mount := next(mounts, None)) is None:
        return None
    remedy = "keep one replica, or give each its own data, with {{.Task.Slot}} in the name"
    if not DATABASE.is_set(service.spec.Labels):
        remedy += f"; or, if their files are separate, label the service {DATABASE}=none"
    return _describe_replicas(mount.source), remedy


def _describe_replicas(source: str) -> str:
    return f"its replicas would all write to {describe_data(source)}, which destroys a database"


def check_write_hazards(state: State, old: Service, new: Service) -> list[Hazard]:
    """Return a hazard if an update lets several replicas write to data that had one writer.

    Errors:  InvalidSpec for a database, or a backend with dependents but no dependencies.
    """
    if not _is_multi_replica(new.spec) or _is_multi_replica(old.spec):
        return []
    source, consumer = find_exclusive_source(state, old), get_service_consumer(state, new)
    if consumer and (refusal := explain_database_replicas(state, new, consumer)):
        raise InvalidSpec(": ".join(refusal))
    mounts = [] if consumer is None else consumer.in_slot(2).mounts
    mount = next((m for m in mounts if m.source == source and m.is_written), None)
    if mount is None or mount.is_shared:
        return []
    name = new.spec.Name
    revisions = list_revisions(state, new.spec.Labels.get(NAMESPACE_LABEL, ""))
    past_versions = filter(None, (revision.snapshot.services.get(name) for revision in revisions))
    if any(_is_multi_replica(saved.spec) for saved in past_versions):
        return []
    message = _describe_replicas(source)
    is_volume = mount.kind is DataKind.VOLUME
    remedy = (
        "keep one replica; or, if that is safe, as for uploads, give the volume the label "
        f"{VOLUME_USE}=shared"
        if is_volume
        else "keep one replica, unless the program expects other writers"
    )
    is_backend = not parse_dependencies(new.spec) and list_dependencies_on(state, new)
    # Only warn for a bind mount, as 0.4.0 did.
    if revisions and is_backend and is_volume:
        raise InvalidSpec(f"{message}: {remedy}")
    hazard = build_data_hazard(name, message, remedy)
    # A service that depends on another keeps its records there, and only files here.
    return [hazard if parse_dependencies(new.spec) else hazard.as_blocking("replicas", source)]


def _is_multi_replica(spec: ServiceSpec) -> bool:
    return has_several_replicas(spec) or is_scaled_automatically(spec)


def list_update_warnings(state: State, old: Service, new: Service) -> list[str]:
    """Return warnings about data that a service update would abandon or put at risk.

    Errors:  as `check_write_hazards`.
    """
    if not may_have_claims(state, old):
        return []
    name = old.spec.Name
    before, after = ({name: get_service_consumer(state, service)} for service in (old, new))
    hazards = dict.fromkeys(
        [*iter_hazards(state, before, after, ()), *check_write_hazards(state, old, new)]
    )
    return [f"{hazard.Message}: {hazard.Remedy}" for hazard in hazards]


def list_create_warnings(state: State, service: Service) -> list[str]:
    """Return a warning if a new service appears to be a renamed copy of an existing service."""
    if service.job is not None or not list_mounts(service.spec.TaskTemplate):
        return []
    if (consumer := get_service_consumer(state, service)) is None:
        return []
    return [
        f"it writes to {describe_data(mount.source)} beside {other.name}, on the same node: if it "
        "replaces that service, remove the old one first"
        for mount in consumer.mounts
        if mount.is_written
        for other, other_mount in iter_services_sharing_mount(state, consumer, mount, {})
        if other_mount.target == mount.target
        and (stored := state.services.find(name=other.name)) is not None
        and find_exclusive_source(state, stored) == mount.source
    ]
