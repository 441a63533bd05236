"""Decide whether a task may run beside its replacement (start-first), or must stop first.

    `with_safe_order`          forces stop-first if a claimed volume allows only one writer
    `starts_first_by_default`  chooses the order if the spec sets none (0.4.0 stack defaults)
    `explain_stop_first`       chooses the order for a node drain, honouring `skep.drain.order`

The order is chosen whenever a task is replaced, and is not stored in the spec, so that it reflects
all later changes to the service, including those made with `docker service update`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from manager.allocator.core.vips import get_network_attachments
from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    find_mount_claims,
    get_service_consumer,
    list_anonymous_claims,
    may_have_claims,
    needs_claim,
)
from manager.orchestrator.claims.core.labels import is_stateful
from manager.orchestrator.claims.core.mounts import DataKind, DataMount, list_data_mounts
from manager.orchestrator.core.defaults import DEFAULT_UPDATE, update_policy
from manager.orchestrator.core.dependencies import find_service, parse_dependencies
from manager.orchestrator.core.immediate import is_rolling_back_immediately
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.core.same_image import has_same_repository, runs_same_application
from manager.scheduler.core.requirements import host_ports
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.mounts import list_cluster_mounts, list_mounts
from manager.state.queries.stacks import has_stack_default, keeps_old_behavior, list_services
from skep.api.behavior_changes.v0_4 import SAFE_UPDATES
from skep.api.behavior_changes.v0_5 import CLIENTS_THROUGH_JOBS, GUESSES_ABOUT_BUILDS
from skep.api.behavior_changes.v0_5_data import SECOND_DATABASE_SERVERS
from skep.api.cluster_errors import InvalidSpec
from skep.api.databases import declares_database, is_database
from skep.api.labels.autoscale import is_scaled_automatically
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.labels.table.rollouts import ROLLOUT_STRATEGY, Strategy
from skep.api.labels.table.services import DRAIN_ORDER
from skep.api.labels.volume_use import get_volume_use
from skep.api.types.containers import Mount
from skep.api.types.data.claims import VolumeUse, describe_data
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec, UpdateConfig, UpdateOrder
from skep.api.types.tasks import TaskSpec

_CLOCK_FILES: Final = ("/etc/localtime", "/etc/timezone")
"""These files (but not devices) are treated as read-only, since Compose files often omit `ro`."""


def with_safe_order(state: State, service: Service) -> Service:
    """Return the service with the order forced to stop-first if its data allows only one writer.

    The stored spec is not changed, since some data, such as the volumes that an image declares, is
    discovered only after the spec has been stored.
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
    """Return whether the default order is start-first and the data allows concurrent writers."""
    return defaults_to_start_first(state, service) and not find_exclusive_source(state, service)


def defaults_to_start_first(view: View | Transaction, service: Service) -> bool:
    """Return whether start-first applies when no order is set, or in an immediate rollback."""
    spec = service.spec
    if is_rolling_back_immediately(service):
        parallelism = update_policy(spec, is_rollback=False).parallelism
        # A rolling update would also run old and new tasks side by side.
        if has_several_replicas(spec) and 0 < parallelism < get_replicas(spec):
            return not explain_conflict(view, service) or not explain_no_overlap(view, service)
    elif not has_stack_default(view, spec, SAFE_UPDATES):
        return False
    return not explain_no_overlap(view, service)


def explain_no_overlap(view: View | Transaction, service: Service) -> str:
    """Return why a service's task must not run beside its replacement; "" if it may."""
    spec = service.spec
    order = spec.UpdateConfig.Order if spec.UpdateConfig else ""
    if order == UpdateOrder.START_FIRST:
        return ""
    if reason := explain_conflict(view, service):
        return reason
    if order:
        return "its update order is stop-first"
    return "" if receives_traffic(spec) or has_several_replicas(spec) else "it has no port"


def explain_conflict(view: View | Transaction, service: Service) -> str:
    """Return why a task and its replacement would conflict if both ran; "" if they would not."""
    spec = service.spec
    if is_stateful(spec):
        return "it is stateful"
    if ports := host_ports(spec.EndpointSpec.Ports if spec.EndpointSpec else ()):
        protocol, number = min(ports)
        return f"it has the host port {number}/{protocol}"
    if mounts := list_cluster_mounts(spec.TaskTemplate):
        return f"it mounts the cluster volume {mounts[0].Source}"
    if DRAIN_ORDER.find(spec.Labels) is UpdateOrder.STOP_FIRST:
        return f"its label {DRAIN_ORDER} is stop-first"
    mounts = list_mounts(spec.TaskTemplate)
    shared = find_shared_sources(view, service) if mounts else set()
    for mount in mounts:
        if get_volume_use(mount) is VolumeUse.SHARED or mount.Source in _CLOCK_FILES:
            continue
        is_volume = mount.Type.lower() == "volume"
        is_anonymous = is_volume and not mount.Source and mount.ReadOnly is not True
        is_data = (is_volume or mount.Type.lower() in ("", "bind")) and mount.Source not in shared
        if is_anonymous or (is_data and _may_share_data(mount)):
            name = mount.Source or f"at {mount.Target}"
            return f"it writes to the volume {name}" if is_volume else f"it writes to {name}"
    return ""


def keep_unset_order(normalized: ServiceSpec, sent: ServiceSpec) -> ServiceSpec:
    """Return a normalized spec with the update and rollback orders as the client sent them."""

    def restore(config: UpdateConfig | None, original: UpdateConfig | None) -> UpdateConfig | None:
        return config and replace(config, Order=original.Order if original else "")

    return replace(
        normalized,
        UpdateConfig=restore(normalized.UpdateConfig, sent.UpdateConfig),
        RollbackConfig=restore(normalized.RollbackConfig, sent.RollbackConfig),
    )


def check_overlap(
    state: State, service: Service, consumer: VolumeConsumer | None = None
) -> list[str]:
    """Return a warning if start-first is requested but cannot be honoured.

    consumer:  the service's volume mounts under the stack defaults that are being deployed.
    Errors:  InvalidSpec for a canary or blue-green rollout, which cannot use stop-first.
    """
    spec = service.spec
    if not may_have_claims(state, service) or is_stateful(spec):
        return []
    consumer = consumer or get_service_consumer(state, service)
    strategy = ROLLOUT_STRATEGY.parse(spec.Labels)
    if consumer is None or (strategy is Strategy.ROLLING and not _asks_for_start_first(spec)):
        return []
    if not (source := _find_exclusive_mount(state, service, consumer)):
        return []
    mount = next((m for m in consumer.in_slot(1).mounts if m.source == source), None)
    hazard, remedy = (
        f"would run two tasks on {describe_data(source)}",
        _suggest_overlap(spec, mount),
    )
    if strategy is not Strategy.ROLLING:
        advice = "; or, ".join(filter(None, ("use rolling updates", remedy)))
        raise InvalidSpec(f"a {strategy} rollout {hazard}: {advice}")
    advice = remedy or "write stop-first, since a database has one writer"
    return [f"its old task stops first, since the order start-first {hazard}: {advice}"]


def _suggest_overlap(spec: ServiceSpec, mount: DataMount | None) -> str:
    """Return how to permit two tasks on a mount, or on the image's volume; "" for a database."""
    container = spec.TaskTemplate.ContainerSpec
    if is_database(
        container.Image if container else "", mount.target if mount else "", spec.Labels
    ):
        return ""
    if mount is not None and mount.kind is DataKind.VOLUME:
        return "if that is safe, as for uploads, give the volume the label skep.volume=shared"
    return "if each task may start with its own, give the service the label skep.stateful=false"


def find_exclusive_source(state: State, service: Service) -> str:
    """Return a node-local volume or bind mount source that allows only one writer; "" if none."""
    consumer = get_service_consumer(state, service) if may_have_claims(state, service) else None
    return "" if consumer is None else _find_exclusive_mount(state, service, consumer)


def _find_exclusive_mount(state: State, service: Service, consumer: VolumeConsumer) -> str:
    return next(iter_exclusive_sources(state, service, consumer.in_slot(1)), "")


def iter_exclusive_sources(state: State, service: Service, slot: VolumeConsumer) -> Iterator[str]:
    """Yield the volumes and bind mount sources of a slot that allow only one writer."""
    if slot.spec.Mode.Replicated is None:
        return
    for mount in slot.mounts:
        is_pinned = needs_claim(state, slot, mount) or find_mount_claims(state, slot, mount)
        if is_pinned and is_exclusive(state, service, mount):
            yield mount.source
    declared = {mount.source for mount in slot.mounts}
    yield from (c.source for c in list_anonymous_claims(state, slot) if c.source not in declared)


def is_exclusive(state: State, service: Service, mount: DataMount) -> bool:
    """Return whether a mount may have only one writer, which is the default assumption."""
    if not mount.is_written or mount.is_shared:
        return False
    if mount.is_per_slot:
        return True
    if holds_database(service.spec, mount) and (
        declares_database(service.spec.Labels)
        or not is_change_disabled(state, SECOND_DATABASE_SERVERS)
    ):
        return True
    return not (
        has_several_replicas(service.spec)
        or is_scaled_automatically(service.spec)
        or mount.source in find_shared_sources(state, service)
    )


def holds_database(spec: ServiceSpec, mount: DataMount) -> bool:
    """Return whether a mount that all replicas have in common holds a database's files."""
    image = spec.TaskTemplate.ContainerSpec.Image if spec.TaskTemplate.ContainerSpec else ""
    # Replicas with a named volume each keep their databases there.
    return is_database(image, mount.target, spec.Labels) and not any(
        other.is_per_slot and other.kind is not DataKind.ANONYMOUS
        for other in list_data_mounts(spec, 1)
    )


def _asks_for_start_first(spec: ServiceSpec) -> bool:
    configs = filter(None, (spec.UpdateConfig, spec.RollbackConfig))
    return any(config.Order == UpdateOrder.START_FIRST for config in configs)


def explain_stop_first(spec: ServiceSpec, old: TaskSpec, *, requires_opt_in: bool = False) -> str:
    """Return why a task must stop before a task of `spec` replaces it; "" if they may overlap.

    requires_opt_in:  if true, tasks overlap only if the service opts in with the label
                      `skep.drain.order`. This depends on the cluster's compatibility level.
    """
    if is_stateful(spec):
        return "its slot is bound to a volume of this node"
    if volume := find_written_source("volume", spec.TaskTemplate, old):
        return f"it writes to the volume {volume}"
    if (order := DRAIN_ORDER.find(spec.Labels)) is not None:
        return "" if order is UpdateOrder.START_FIRST else f"its label {DRAIN_ORDER} is {order}"
    reason = _explain_default_stop_first(spec, old)
    return reason or ("the cluster's compatibility level is 0.2.0" if requires_opt_in else "")


def _explain_default_stop_first(spec: ServiceSpec, old: TaskSpec) -> str:
    if mounts := list_cluster_mounts(old):
        return f"it mounts the cluster volume {mounts[0].Source}"
    if path := find_written_source("bind", spec.TaskTemplate, old):
        return f"it writes to {path}"
    if spec.UpdateConfig is not None:
        # Only a stack that uses the 0.4.0 defaults stores an update config without an order.
        is_default = not spec.UpdateConfig.Order and NAMESPACE_LABEL in spec.Labels
        is_start_first = spec.UpdateConfig.Order == UpdateOrder.START_FIRST or (
            is_default and receives_traffic(spec)
        )
        return "" if is_start_first else "its update order is stop-first"
    return "" if _may_have_clients(spec) else "it has no port and no network"


def check_order_label(spec: ServiceSpec) -> None:
    """Reject `skep.drain.order=start-first` with a writable volume. Errors: InvalidSpec."""
    volume = find_written_source("volume", spec.TaskTemplate)
    if DRAIN_ORDER.find(spec.Labels) is UpdateOrder.START_FIRST and volume:
        raise DRAIN_ORDER.error(
            f"with start-first, two tasks could write to the volume {volume}: "
            "mount it read-only, or remove the label"
        )


def find_written_source(mount_type: str, *templates: TaskSpec) -> str:
    """Return the source of a writable mount of this type; "" if there is none.

    All mounts are considered, since managers cannot tell whether storage is shared between nodes.
    """
    mounts = (mount for template in templates for mount in list_mounts(template))
    return next(
        (
            mount.Source or f"at {mount.Target}"
            for mount in mounts
            if (mount.Type.lower() or "bind") == mount_type and _may_share_data(mount)
        ),
        "",
    )


def find_shared_sources(view: View | Transaction, service: Service) -> set[str]:
    """Return the volumes that an application server and its worker write at the same time.

    Such an application tolerates concurrent writers; a database that shares its volume with a
    backup service does not. To tell them apart, the other writer must be a non-job service with the
    same image that does not depend on `service`, and `service` must either have an HTTP port, or
    publish a port and depend on another service, such as its database.
    """
    spec = service.spec
    if not (
        HTTP_TARGET_PORT.is_set(spec.Labels) or (receives_traffic(spec) and _is_client(view, spec))
    ):
        return set()

    def is_same_application(other: Service) -> bool:
        if keeps_old_behavior(view, spec, GUESSES_ABOUT_BUILDS):
            return has_same_repository(spec, other.spec)
        return runs_same_application(view, service, other)

    return {
        mount.Source
        for other in list_services(view, spec.Labels.get(NAMESPACE_LABEL, ""))
        if other.id != service.id
        and other.job is None
        and list_mounts(other.spec.TaskTemplate)
        and is_same_application(other)
        and all(target.id != service.id for target in _list_dependencies(view, other.spec))
        for mount in list_mounts(other.spec.TaskTemplate)
        if mount.Source and "{{" not in mount.Source and _may_share_data(mount)
    }


def receives_traffic(spec: ServiceSpec) -> bool:
    """Return whether a service publishes a port, or has an HTTP port."""
    return HTTP_TARGET_PORT.is_set(spec.Labels) or bool(
        spec.EndpointSpec and spec.EndpointSpec.Ports
    )


def has_several_replicas(spec: ServiceSpec) -> bool:
    """Return whether a service is replicated and has more than one replica."""
    return spec.Mode.Replicated is not None and get_replicas(spec) > 1


def _is_client(view: View | Transaction, spec: ServiceSpec) -> bool:
    """Return whether a service depends on a server, itself or through jobs such as a migration."""
    pending, seen_ids = _list_dependencies(view, spec), set[str]()
    follows_jobs = has_stack_default(view, spec, CLIENTS_THROUGH_JOBS)
    while pending:
        target = pending.pop()
        if target.job is None:
            return True
        if follows_jobs and target.id not in seen_ids:
            seen_ids.add(target.id)
            pending += _list_dependencies(view, target.spec)
    return False


def _list_dependencies(view: View | Transaction, spec: ServiceSpec) -> list[Service]:
    targets = (find_service(view, spec, item.name) for item in parse_dependencies(spec))
    return [target for target in targets if target is not None]


def _may_share_data(mount: Mount) -> bool:
    """Return whether a mount is writable, and neither a socket nor a plain anonymous volume."""
    if mount.ReadOnly is True:
        return False
    if mount.Source:
        return not (mount.Source.startswith("/") and mount.Source.endswith(".sock"))
    return bool(mount.VolumeOptions and mount.VolumeOptions.DriverConfig)


def _may_have_clients(spec: ServiceSpec) -> bool:
    return receives_traffic(spec) or bool(get_network_attachments(spec))
