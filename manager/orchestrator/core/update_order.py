"""The update order of a service that sets none, in a stack with the defaults of 0.4.0.

The order is chosen whenever a task is replaced, and is not written into the spec: it then follows
every later change of the service, also by `docker service update`.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.orchestrator.claims.core.labels import is_stateful
from manager.orchestrator.core.defaults import update_policy
from manager.orchestrator.core.dependencies import find_service, parse_dependencies
from manager.orchestrator.core.immediate import is_rushed
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.drain.core import order as drain_order
from manager.orchestrator.drain.core.order import takes_traffic
from manager.scheduler.core.requirements import host_ports
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.mounts import list_cluster_mounts, list_mounts
from manager.state.queries.stacks import has_new_defaults, list_services
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.labels.table.services import DRAIN_ORDER
from skep.api.labels.volume_use import get_volume_use
from skep.api.types.claims import VolumeUse
from skep.api.types.services import ServiceSpec, UpdateConfig, UpdateOrder
from skep.api.types.stacks import NAMESPACE_LABEL

_CLOCK_FILES: Final = ("/etc/localtime", "/etc/timezone")
"""Compose files often mount them without `ro`. Other system paths, such as devices, do conflict."""


def overlaps_by_default(view: View | Transaction, service: Service) -> bool:
    """Return whether a service starts first without an order, or in an immediate rollback."""
    spec = service.spec
    if is_rushed(service):
        parallelism = update_policy(spec, is_rollback=False).parallelism
        # A rolling update runs tasks of both releases side by side too.
        if has_several_replicas(spec) and 0 < parallelism < get_replicas(spec):
            return not explain_conflict(view, service) or not explain_no_overlap(view, service)
    elif not has_new_defaults(view, spec):
        return False
    return not explain_no_overlap(view, service)


def keep_unset_order(normalized: ServiceSpec, sent: ServiceSpec) -> ServiceSpec:
    """Return a normalized spec without the orders that the normalization has filled in."""

    def restore(config: UpdateConfig | None, own: UpdateConfig | None) -> UpdateConfig | None:
        return config and replace(config, Order=own.Order if own else "")

    return replace(
        normalized,
        UpdateConfig=restore(normalized.UpdateConfig, sent.UpdateConfig),
        RollbackConfig=restore(normalized.RollbackConfig, sent.RollbackConfig),
    )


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
    return "" if takes_traffic(spec) or has_several_replicas(spec) else "it has no port"


def explain_conflict(view: View | Transaction, service: Service) -> str:
    """Return what a task and its replacement cannot share, whatever the order; "" for nothing."""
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
        is_unnamed = is_volume and not mount.Source and mount.ReadOnly is not True
        is_data = (is_volume or mount.Type.lower() in ("", "bind")) and mount.Source not in shared
        if is_unnamed or (is_data and drain_order.may_share_data(mount)):
            name = mount.Source or f"at {mount.Target}"
            return f"it writes to the volume {name}" if is_volume else f"it writes to {name}"
    return ""


def has_several_replicas(spec: ServiceSpec) -> bool:
    """Return whether a service is replicated, and its tasks run side by side anyway."""
    return spec.Mode.Replicated is not None and get_replicas(spec) > 1


def find_shared_sources(view: View | Transaction, service: Service) -> set[str]:
    """Return the volumes that an application server and its worker write at the same time.

    Such a program expects other writers. A database that shares its volume, as with a backup, does
    not. So the other writer must be a running service of the same image that does not depend on
    this one, and this one must have an HTTP port, or depend on a service such as its database.
    """
    spec = service.spec
    is_client = any(other.job is None for other in _list_dependencies(view, spec))
    if not (HTTP_TARGET_PORT.is_set(spec.Labels) or (is_client and takes_traffic(spec))):
        return set()
    return {
        mount.Source
        for other in list_services(view, spec.Labels.get(NAMESPACE_LABEL, ""))
        if other.id != service.id
        and other.job is None
        and get_repository(other.spec) == get_repository(spec)
        and all(target.id != service.id for target in _list_dependencies(view, other.spec))
        for mount in list_mounts(other.spec.TaskTemplate)
        if mount.Source and "{{" not in mount.Source and drain_order.may_share_data(mount)
    }


def _list_dependencies(view: View | Transaction, spec: ServiceSpec) -> list[Service]:
    targets = (find_service(view, spec, item.name) for item in parse_dependencies(spec))
    return [target for target in targets if target is not None]


def get_repository(spec: ServiceSpec) -> str:
    """Return the image without its tag and digest, which change in the course of a deploy."""
    container = spec.TaskTemplate.ContainerSpec
    path, _, name = ("" if container is None else container.Image).partition("@")[0].rpartition("/")
    return f"{path}/{name.partition(':')[0]}"
