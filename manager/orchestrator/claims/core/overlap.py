"""Keep the old and the new task of an update from writing to one database at the same time."""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.claims.core.homes import (
    State,
    VolumeUser,
    find_mount_claims,
    get_service_user,
    list_unnamed_claims,
    may_have_claims,
    needs_home,
)
from manager.orchestrator.claims.core.labels import is_stateful
from manager.orchestrator.claims.core.mounts import DataKind, DataMount, describe_data
from manager.orchestrator.core.defaults import DEFAULT_UPDATE
from manager.orchestrator.core.update_order import (
    find_shared_sources,
    has_several_replicas,
    overlaps_by_default,
)
from manager.state.objects.service import Service
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.autoscale import is_scaled_automatically
from skep.api.labels.table.rollouts import ROLLOUT_STRATEGY, Strategy
from skep.api.types.services import ServiceSpec, UpdateConfig, UpdateOrder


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


def starts_first_by_default(state: State, service: Service) -> bool:
    """Return `overlaps_by_default`, unless the service's data allows only one writer."""
    return overlaps_by_default(state, service) and not find_exclusive_source(state, service)


def find_exclusive_source(state: State, service: Service) -> str:
    """Return a volume or folder with a home that only one task may write to; "" if none."""
    user = get_service_user(state, service) if may_have_claims(state, service) else None
    return "" if user is None else _find_exclusive(state, service, user)


def check_overlap(state: State, service: Service, user: VolumeUser | None = None) -> list[str]:
    """Return a warning if the order start-first cannot be followed.

    user:  the service with the defaults that its stack is about to get.
    Errors:  InvalidSpec for a canary or blue-green rollout, which has no other order.
    """
    spec = service.spec
    if not may_have_claims(state, service) or is_stateful(spec):
        return []
    user = user or get_service_user(state, service)
    strategy = ROLLOUT_STRATEGY.parse(spec.Labels)
    if user is None or (strategy is Strategy.ROLLING and not _asks_for_start_first(spec)):
        return []
    if not (source := _find_exclusive(state, service, user)):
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


def _find_exclusive(state: State, service: Service, user: VolumeUser) -> str:
    if user.spec.Mode.Replicated is None:
        return ""
    slot = user.in_slot(1)
    for mount in slot.mounts:
        has_home = needs_home(state, slot, mount) or find_mount_claims(state, slot, mount)
        if has_home and _is_exclusive(state, service, mount):
            return mount.source
    declared = {mount.source for mount in slot.mounts}
    of_image = (c.source for c in list_unnamed_claims(state, slot) if c.source not in declared)
    return next(of_image, "")


def _asks_for_start_first(spec: ServiceSpec) -> bool:
    configs = filter(None, (spec.UpdateConfig, spec.RollbackConfig))
    return any(config.Order == UpdateOrder.START_FIRST for config in configs)


def _is_exclusive(state: State, service: Service, mount: DataMount) -> bool:
    """Return whether nothing shows that the program expects other writers of a mount."""
    if not mount.is_written or mount.is_shared:
        return False
    return mount.is_per_slot or not (
        has_several_replicas(service.spec)
        or is_scaled_automatically(service.spec)
        or mount.source in find_shared_sources(state, service)
    )
