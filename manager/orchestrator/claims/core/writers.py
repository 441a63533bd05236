"""Detect when scaling up would accidentally give a single replica's data a second writer."""

from __future__ import annotations

from manager.orchestrator.claims.core.homes import State, get_service_user
from manager.orchestrator.claims.core.mounts import DataKind, describe_data
from manager.orchestrator.core.dependencies import list_dependencies_on, parse_dependencies
from manager.orchestrator.core.overlap import find_exclusive_source, has_several_replicas
from manager.state.objects.service import Service
from manager.state.queries.stacks import list_revisions
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.autoscale import is_scaled_automatically
from skep.api.labels.table.services import VOLUME_USE
from skep.api.types.hazards import Hazard, HazardKind
from skep.api.types.services import ServiceSpec
from skep.api.types.stacks import NAMESPACE_LABEL


def check_writers(state: State, old: Service, new: Service) -> list[Hazard]:
    """Return a hazard if an update lets several replicas write to the data of one.

    Errors:  InvalidSpec for a database: other services depend on it, and it depends on none.
    """
    if not _has_several_tasks(new.spec) or _has_several_tasks(old.spec):
        return []
    source, user = find_exclusive_source(state, old), get_service_user(state, new)
    mounts = [] if user is None else user.in_slot(2).mounts
    mount = next((m for m in mounts if m.source == source and m.is_written), None)
    if mount is None or mount.is_shared:
        return []
    name = new.spec.Name
    revisions = list_revisions(state, new.spec.Labels.get(NAMESPACE_LABEL, ""))
    deployed = filter(None, (revision.snapshot.services.get(name) for revision in revisions))
    if any(_has_several_tasks(saved.spec) for saved in deployed):
        return []
    message = f"its replicas would all write to {describe_data(source)}, which destroys a database"
    is_volume = mount.kind is DataKind.VOLUME
    remedy = (
        "keep one replica; or, if that is safe, as for uploads, give the volume the label "
        f"{VOLUME_USE}=shared"
        if is_volume
        else "keep one replica, unless the program expects other writers"
    )
    is_database = not parse_dependencies(new.spec) and list_dependencies_on(state, new)
    # A folder has no label that could allow it.
    if revisions and is_database and is_volume:
        raise InvalidSpec(f"{message}: {remedy}")
    kind = HazardKind.DATA.value
    return [Hazard(Kind=kind, Object=f"service {name}", Message=message, Remedy=remedy)]


def _has_several_tasks(spec: ServiceSpec) -> bool:
    return has_several_replicas(spec) or is_scaled_automatically(spec)
