"""Scheduling requirements, which all tasks of one service and spec version have in common."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from manager.scheduler.core.constraint import Constraint, parse_constraints
from manager.scheduler.core.partitions import has_overlay_address
from manager.scheduler.core.resources import Reservation, get_reservation
from manager.state.objects.task import Task
from manager.state.queries.mounts import list_mounts
from skep.api.labels.host_access import list_privileges
from skep.api.labels.publish_address import list_host_mode_subnets
from skep.api.labels.tasks import get_min_wire_version
from skep.api.node_networks import NETWORK_DRIVERS_LABEL
from skep.api.previews import PREVIEW_LABEL
from skep.api.types.cluster_networks import PortConfig, PublishMode
from skep.api.types.containers import Mount
from skep.api.types.data.claims import list_claimable_volumes
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.nodes import Platform
from skep.api.types.tasks import Placement

HostPort = tuple[str, int]
"""A protocol and a port number."""

ServiceVersion = tuple[str, int]
"""A service's id and the version of the tasks' spec."""

_NO_PLACEMENT = Placement()

PREFERENCE_LIMIT = 64
"""Limits recursion: each preference adds a level to a tree that the scheduler walks."""

_LABEL_PREFIXES = ("node.labels.", "engine.labels.")


class Requirements(Struct, frozen=True, kw_only=True):
    """The requirements that a node must meet to run a task.

    plugins:       the required plugins, as (type, name) pairs.
    preferences:   the `--placement-pref` spread labels, most important first.
    privileges:    the privileges that the node must allow.
    wire_version:  the minimum agent protocol version that can run the task.
    binds_address: a host-mode port is limited to some addresses, which older nodes would ignore.
    writes_volume: the task writes to a named volume, and so prefers nodes that have the volume.
    scope_constraints: the nodes that the access policy allows for the service's scope.
    preview_stack: the task's stack, if it is a preview.
    """

    service_id: str
    spec_version: int
    reservation: Reservation
    ports: frozenset[HostPort]
    max_replicas: int
    constraints: tuple[Constraint, ...]
    platforms: tuple[Platform, ...]
    plugins: tuple[tuple[str, str], ...]
    needs_cluster_volume: bool
    preferences: tuple[str, ...]
    privileges: tuple[str, ...] = ()
    wire_version: int = 1
    binds_address: bool = False
    writes_volume: bool = False
    has_overlay_network: bool = False
    scope_constraints: tuple[Constraint, ...] = ()
    preview_stack: str = ""

    @property
    def placement_key(self) -> tuple[object, ...]:
        """Return a key that is equal for services whose tasks pass the same static filters."""
        return (
            self.constraints,
            self.platforms,
            self.plugins,
            self.needs_cluster_volume,
            self.privileges,
            self.wire_version,
            self.binds_address,
            self.has_overlay_network,
            self.scope_constraints,
            self.preview_stack,
        )


def build_requirements(task: Task, scope_constraints: tuple[Constraint, ...] = ()) -> Requirements:
    """Return a task's requirements."""
    spec, labels = task.spec, task.service_labels
    placement = spec.Placement or _NO_PLACEMENT
    mounts = list_mounts(spec)
    host_mode_subnets = list_host_mode_subnets(task.service_labels, task.endpoint.Spec.Ports)
    return Requirements(
        service_id=task.service_id if task.one_off is None else "",  # one-offs are not replicas
        spec_version=task.spec_version,
        reservation=get_reservation(spec),
        ports=host_ports(task.endpoint.Ports),
        max_replicas=placement.MaxReplicas,
        constraints=tuple(parse_constraints(placement.Constraints)),
        platforms=tuple(placement.Platforms),
        plugins=tuple(_iter_required_plugins(task, mounts)),
        needs_cluster_volume=any(mount.Type == "cluster" for mount in mounts),
        preferences=list_spread_labels(placement),
        privileges=list_privileges(task.service_labels),
        wire_version=get_min_wire_version(spec, task.service_labels),
        binds_address=any(subnets is not None for subnets in host_mode_subnets),
        writes_volume=bool(mounts and list_claimable_volumes(mounts)),
        has_overlay_network=has_overlay_address(task),
        scope_constraints=scope_constraints,
        preview_stack=labels.get(NAMESPACE_LABEL, "") if PREVIEW_LABEL in labels else "",
    )


def list_spread_labels(placement: Placement | None) -> tuple[str, ...]:
    """Return the labels over which tasks are spread.

    Omits node.id and node.hostname, since tasks are always spread over nodes.
    """
    preferences = () if placement is None else placement.Preferences
    names = (
        preference.Spread.SpreadDescriptor
        for preference in preferences
        if preference.Spread is not None
    )
    labels = [name for name in names if name.lower().startswith(_LABEL_PREFIXES)]
    return tuple(labels[:PREFERENCE_LIMIT])


def host_ports(ports: Iterable[PortConfig]) -> frozenset[HostPort]:
    """Return the ports that a task occupies on its host."""
    return frozenset(
        (port.Protocol or "tcp", port.PublishedPort)
        for port in ports
        if port.PublishMode == PublishMode.HOST and port.PublishedPort
    )


def _iter_required_plugins(task: Task, mounts: Iterable[Mount]) -> Iterable[tuple[str, str]]:
    for mount in mounts:
        driver = _volume_driver(mount)
        if driver not in ("", "local"):
            yield "Volume", driver
    for driver in task.service_labels.get(NETWORK_DRIVERS_LABEL, "").split():
        yield "Network", driver
    log_driver = task.log_driver or task.spec.LogDriver
    if log_driver is not None and log_driver.Name not in ("", "none"):
        yield "Log", log_driver.Name


def _volume_driver(mount: Mount) -> str:
    driver = mount.Type == "volume" and mount.VolumeOptions and mount.VolumeOptions.DriverConfig
    return (driver and driver.Name) or ""
