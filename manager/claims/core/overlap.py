"""Keep the old and the new task of an update from writing to one database at the same time."""

from __future__ import annotations

from msgspec.structs import replace

from api.cluster_errors import InvalidSpec
from api.types.gateway import PORT_LABEL
from api.types.services import ServiceSpec, UpdateConfig, UpdateOrder
from manager.autoscale.core.count import is_scaled_automatically
from manager.claims.core.homes import (
    Planned,
    State,
    VolumeUser,
    find_mount_claims,
    get_service_user,
    iter_mounting,
    list_unnamed_claims,
    may_have_claims,
    needs_home,
)
from manager.claims.core.labels import is_stateful
from manager.claims.core.mounts import DataKind, DataMount, describe_data
from manager.core.objects.service import Service
from manager.core.orchestrator.defaults import DEFAULT_UPDATE
from manager.core.rollout.policy import Strategy, parse_rollout_policy


def with_safe_order(state: State, service: Service) -> Service:
    """Return a service as its updates must see it: stop-first, if its data allows only one writer.

    The stored spec keeps its order, since the data may become known later, as an image's does.
    """
    if service.is_removed or not find_exclusive_source(state, service):
        return service

    def stop_first(config: UpdateConfig | None) -> UpdateConfig:
        return replace(config or DEFAULT_UPDATE, Order=UpdateOrder.STOP_FIRST.value)

    update, rollback = map(stop_first, (service.spec.UpdateConfig, service.spec.RollbackConfig))
    return replace(
        service, spec=replace(service.spec, UpdateConfig=update, RollbackConfig=rollback)
    )


def find_exclusive_source(state: State, service: Service) -> str:
    """Return a volume or folder with a home that only one task may write to; "" if none."""
    user = get_service_user(state, service) if may_have_claims(state, service) else None
    return "" if user is None else find_exclusive(state, user)


def find_exclusive(state: State, user: VolumeUser, planned: Planned | None = None) -> str:
    """Return the same for a service that may not be stored yet."""
    if user.spec.Mode.Replicated is None:
        return ""
    slot = user.in_slot(1)
    for mount in slot.mounts:
        if _is_exclusive(state, slot, mount, planned) and (
            needs_home(state, slot, mount) or find_mount_claims(state, slot, mount)
        ):
            return mount.source
    declared = {mount.source for mount in slot.mounts}
    return next(
        (c.source for c in list_unnamed_claims(state, slot) if c.source not in declared), ""
    )


def check_overlap(state: State, user: VolumeUser, planned: Planned | None = None) -> list[str]:
    """Return a warning if the order start-first cannot be followed.

    Errors:  InvalidSpec for a canary or blue-green rollout, which has no other order.
    """
    spec = user.spec
    strategy = parse_rollout_policy(spec).strategy
    if is_stateful(spec) or (strategy is Strategy.ROLLING and not _asks_for_start_first(spec)):
        return []
    if not (source := find_exclusive(state, user, planned)):
        return []
    is_named = any(m.source == source and m.kind is DataKind.VOLUME for m in user.in_slot(1).mounts)
    remedy = (
        "if that is safe, as for uploads, give the volume the label skep.volume=shared"
        if is_named
        else "if each task may start with its own, give the service the label skep.stateful=false"
    )
    harm = f"would run two tasks on {describe_data(source)}"
    if strategy is not Strategy.ROLLING:
        raise InvalidSpec(f"a {strategy} rollout {harm}: use rolling updates; or, {remedy}")
    return [f"its old task stops first, since the order start-first {harm}: {remedy}"]


def check_service_overlap(state: State, service: Service) -> list[str]:
    """Return `check_overlap` for a stored service. Errors: InvalidSpec."""
    user = get_service_user(state, service) if may_have_claims(state, service) else None
    return [] if user is None else check_overlap(state, user)


def _asks_for_start_first(spec: ServiceSpec) -> bool:
    configs = filter(None, (spec.UpdateConfig, spec.RollbackConfig))
    return any(config.Order == UpdateOrder.START_FIRST for config in configs)


def _is_exclusive(
    state: State, user: VolumeUser, mount: DataMount, planned: Planned | None
) -> bool:
    """Return whether nothing shows that the program expects other writers of a mount."""
    if not mount.is_written or mount.is_shared:
        return False
    if mount.is_per_slot:
        return True
    replicated = user.spec.Mode.Replicated
    if (replicated and (replicated.Replicas or 0) > 1) or is_scaled_automatically(user.spec):
        return False
    # A web server shares its uploads with a worker. A database shares its files with a backup.
    return PORT_LABEL not in user.spec.Labels or not any(
        theirs.is_written and other.spec.Mode.Replicated is not None
        for other, theirs in iter_mounting(state, user, mount, planned)
    )
