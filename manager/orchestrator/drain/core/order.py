"""Choose whether a drain starts a task's replacement first, or stops the task first."""

from __future__ import annotations

from manager.allocator.core.vips import get_network_attachments
from manager.orchestrator.claims.core.labels import is_stateful
from manager.state.queries.mounts import list_cluster_mounts, list_mounts
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.labels.table.services import DRAIN_ORDER
from skep.api.types.containers import Mount
from skep.api.types.services import ServiceSpec, UpdateOrder
from skep.api.types.stacks import NAMESPACE_LABEL
from skep.api.types.tasks import TaskSpec


def explain_stop_first(spec: ServiceSpec, old: TaskSpec, *, needs_label: bool = False) -> str:
    """Return why a task must stop before a task of `spec` replaces it; "" if they may overlap.

    needs_label: the cluster's compatibility level lets tasks overlap only with the label.
    """
    if is_stateful(spec):
        return "its slot is bound to a volume of this node"
    if volume := find_written_source("volume", spec.TaskTemplate, old):
        return f"it writes to the volume {volume}"
    if (order := DRAIN_ORDER.find(spec.Labels)) is not None:
        return "" if order is UpdateOrder.START_FIRST else f"its label {DRAIN_ORDER} is {order}"
    reason = _explain_default_order(spec, old)
    return reason or ("the cluster's compatibility level is 0.2.0" if needs_label else "")


def _explain_default_order(spec: ServiceSpec, old: TaskSpec) -> str:
    if mounts := list_cluster_mounts(old):
        return f"it mounts the cluster volume {mounts[0].Source}"
    if path := find_written_source("bind", spec.TaskTemplate, old):
        return f"it writes to {path}"
    if spec.UpdateConfig is not None:
        # Only a stack with the defaults of 0.4.0 stores a config without an order.
        is_default = not spec.UpdateConfig.Order and NAMESPACE_LABEL in spec.Labels
        is_start_first = spec.UpdateConfig.Order == UpdateOrder.START_FIRST or (
            is_default and takes_traffic(spec)
        )
        return "" if is_start_first else "its update order is stop-first"
    return "" if _may_have_clients(spec) else "it has no port and no network"


def check_order_label(spec: ServiceSpec) -> None:
    """Reject an order that a drain could not follow. Errors: InvalidSpec."""
    volume = find_written_source("volume", spec.TaskTemplate)
    if DRAIN_ORDER.find(spec.Labels) is UpdateOrder.START_FIRST and volume:
        raise DRAIN_ORDER.error(
            f"with start-first, two tasks could write to the volume {volume}: "
            "mount it read-only, or remove the label"
        )


def find_written_source(mount_type: str, *templates: TaskSpec) -> str:
    """Return the source of a writable mount of this type; "" if there is none.

    Any volume or directory may be shared between nodes, which the managers cannot see.
    """
    mounts = (mount for template in templates for mount in list_mounts(template))
    return next(
        (
            mount.Source or f"at {mount.Target}"
            for mount in mounts
            if (mount.Type.lower() or "bind") == mount_type and may_share_data(mount)
        ),
        "",
    )


def may_share_data(mount: Mount) -> bool:
    """Return whether a mount is writable, and neither a socket nor a plain anonymous volume."""
    if mount.ReadOnly is True:
        return False
    if mount.Source:
        return not (mount.Source.startswith("/") and mount.Source.endswith(".sock"))
    return bool(mount.VolumeOptions and mount.VolumeOptions.DriverConfig)


def takes_traffic(spec: ServiceSpec) -> bool:
    """Return whether a service publishes a port, or has an HTTP port."""
    return HTTP_TARGET_PORT.is_set(spec.Labels) or bool(
        spec.EndpointSpec and spec.EndpointSpec.Ports
    )


def _may_have_clients(spec: ServiceSpec) -> bool:
    return takes_traffic(spec) or bool(get_network_attachments(spec))
