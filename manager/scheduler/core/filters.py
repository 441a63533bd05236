"""Node filters, one class each, with the messages that `docker service ps` shows.

A static filter has the same result for all tasks of a service until the node itself changes. The
other filters depend on the tasks that are assigned to the node.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from typing import ClassVar

from manager.scheduler.core.constraint import is_met
from manager.scheduler.core.node_info import NodeInfo
from manager.scheduler.core.requirements import Requirements
from manager.scheduler.core.resources import NO_RESERVATION
from manager.state.objects.node import Node
from manager.state.queries.wireguard import is_waiting_for_wireguard
from skep.api.labels import host_access, publish_address
from skep.api.types.nodes import NodeAvailability, NodeState, Platform
from skep.api.wire_version import supported_version

_MAX_VOLUME_CAUSES = 2
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "armv6l": "arm"}


NodePredicate = Callable[[NodeInfo], bool]


class Filter:
    """Base class of node filters.

    `fits` tests a node. `is_enabled` is False if the filter does not apply to the task.
    """

    is_static: ClassVar[bool]
    reason: ClassVar[str]
    """The message template; {nodes} is the number of nodes that the filter excludes."""

    def __init__(self, fits: NodePredicate, *, is_enabled: bool) -> None:
        self.fits = fits
        self.is_enabled = is_enabled

    def explain(self, node_count: int) -> str:
        """Return the message that explains why `node_count` nodes were excluded."""
        return self.reason.format(nodes=_format_nodes(node_count))


class ReadyFilter(Filter):
    """The node is up and accepts new tasks."""

    is_static = True
    reason = "{nodes} not available for new tasks"

    def __init__(self, _: Requirements) -> None:
        super().__init__(_is_ready, is_enabled=True)


class VersionFilter(Filter):
    """The node's agent version supports all fields, labels and port bindings of the task."""

    is_static = True
    reason = "this task is too new for the Skep version of {nodes}"

    def __init__(self, requirements: Requirements) -> None:
        version, binds_address = requirements.wire_version, requirements.binds_address

        def fits(info: NodeInfo) -> bool:
            node = info.node.description
            can_bind = not binds_address or publish_address.is_supported_by(node)
            return can_bind and supported_version(node) >= version

        super().__init__(fits, is_enabled=version > 1 or binds_address)


class WireGuardFilter(Filter):
    """The node's WireGuard interface works, if the task has an overlay network."""

    is_static = True
    reason = "WireGuard does not work yet on {nodes}, see `skep wireguard status`"

    def __init__(self, requirements: Requirements) -> None:
        super().__init__(
            lambda info: not is_waiting_for_wireguard(info.node),
            is_enabled=requirements.has_overlay_network,
        )


class PreviewFilter(Filter):
    """The node has deleted the data of the earlier previews of the task's stack."""

    is_static = True
    reason = "an earlier preview of this name still has data on {nodes}"

    def __init__(self, requirements: Requirements) -> None:
        stack = requirements.preview_stack
        super().__init__(
            lambda info: not info.node.has_ended_preview(stack), is_enabled=bool(stack)
        )


class ResourceFilter(Filter):
    """The node has enough free CPUs, memory and generic resources."""

    is_static = False
    reason = "insufficient resources on {nodes}"

    def __init__(self, requirements: Requirements) -> None:
        reservation = requirements.reservation
        super().__init__(
            lambda info: info.free.can_fit(reservation), is_enabled=reservation != NO_RESERVATION
        )


class PluginFilter(Filter):
    """The node has the volume, network and log drivers that the task needs.

    A node that reports no log drivers is assumed to have all of them.
    """

    is_static = True
    reason = "missing plugin on {nodes}"

    def __init__(self, requirements: Requirements) -> None:
        plugins = requirements.plugins
        super().__init__(
            lambda info: all(_has_plugin(info, kind, name) for kind, name in plugins),
            is_enabled=bool(plugins),
        )


class PrivilegeFilter(Filter):
    """The node allows the privileges that the task's labels need."""

    is_static = True
    reason = "service privileges ({privileges}) not allowed on {nodes}"

    def __init__(self, requirements: Requirements) -> None:
        privileges = self._privileges = requirements.privileges
        super().__init__(
            lambda info: host_access.is_allowed_by(info.node.description, privileges),
            is_enabled=bool(privileges),
        )

    def explain(self, node_count: int) -> str:
        """Return the message, which names the privileges."""
        return self.reason.format(
            nodes=_format_nodes(node_count), privileges=", ".join(self._privileges)
        )


class ConstraintFilter(Filter):
    """The node meets the placement constraints."""

    is_static = True
    reason = "scheduling constraints not satisfied on {nodes}"

    def __init__(self, requirements: Requirements) -> None:
        constraints = requirements.constraints
        super().__init__(lambda info: is_met(constraints, info.node), is_enabled=bool(constraints))


class ScopeFilter(Filter):
    """The access policy allows the node for the scope of the task's service."""

    is_static = True
    reason = "the scope's keys 'nodes' and 'managers' exclude {nodes}"

    def __init__(self, requirements: Requirements) -> None:
        constraints = requirements.scope_constraints
        super().__init__(lambda info: is_met(constraints, info.node), is_enabled=bool(constraints))


class PlatformFilter(Filter):
    """The image supports the node's platform. An empty OS or architecture is a wildcard."""

    is_static = True
    reason = "unsupported platform on {nodes}"

    def __init__(self, requirements: Requirements) -> None:
        platforms = requirements.platforms
        super().__init__(
            lambda info: any(
                _matches_platform(platform, info.node.description.Platform)
                for platform in platforms
            ),
            is_enabled=bool(platforms),
        )


class HostPortFilter(Filter):
    """The task's host-mode ports are free on the node."""

    is_static = False
    reason = "host-mode port already in use on {nodes}"

    def __init__(self, requirements: Requirements) -> None:
        ports = requirements.ports
        super().__init__(lambda info: ports.isdisjoint(info.ports), is_enabled=bool(ports))


class MaxReplicasFilter(Filter):
    """The node runs fewer tasks of the service than `--replicas-max-per-node`."""

    is_static = False
    reason = "max replicas per node limit exceed"

    def __init__(self, requirements: Requirements) -> None:
        limit, service_id = requirements.max_replicas, requirements.service_id
        super().__init__(
            lambda info: info.by_service.get(service_id, 0) < limit, is_enabled=limit > 0
        )


class VolumesFilter(Filter):
    """The node has a CSI plugin, if the task mounts a cluster volume.

    Older agents do not report CSI plugins.
    """

    is_static = True
    reason = "cannot fulfill requested CSI volume mounts on {nodes}"

    def __init__(self, requirements: Requirements) -> None:
        super().__init__(
            lambda info: bool(info.node.description.CSIInfo),
            is_enabled=requirements.needs_cluster_volume,
        )


class VolumeStateFilter(Filter):
    """The task's cluster volumes are currently available on the node.

    `explain_unfit` returns the reason why they are unavailable, or "" if they are available.
    """

    is_static = False
    reason = VolumesFilter.reason

    def __init__(self, explain_unfit: Callable[[Node], str]) -> None:
        self._causes: dict[NodeInfo, str] = {}

        def fits(info: NodeInfo) -> bool:
            if info not in self._causes:
                self._causes[info] = explain_unfit(info.node)
            return not self._causes[info]

        super().__init__(fits, is_enabled=True)

    def explain(self, node_count: int) -> str:
        """Return the message, followed by the reasons why the volumes are unavailable."""
        causes = sorted({*self._causes.values()} - {""})[:_MAX_VOLUME_CAUSES]
        return f"{super().explain(node_count)}: {', or '.join(causes)}"


class PartitionFilter(Filter):
    """The node is not partitioned from the other nodes on the task's networks."""

    is_static = False
    reason = "cut off from the task's networks: {nodes}, see `skep status`"

    def __init__(self, node_ids: Container[str]) -> None:
        super().__init__(lambda info: info.node.id not in node_ids, is_enabled=True)


def _format_nodes(count: int) -> str:
    return f"{count} node{'' if count == 1 else 's'}"


def _is_ready(info: NodeInfo) -> bool:
    is_active = info.node.spec.Availability == NodeAvailability.ACTIVE
    return is_active and info.node.status.State == NodeState.READY


def _has_plugin(info: NodeInfo, kind: str, name: str) -> bool:
    if (kind, name) in info.plugins or (kind, f"{name}:latest") in info.plugins:
        return True
    return kind == "Log" and not any(plugin_kind == "Log" for plugin_kind, _ in info.plugins)


def _matches_platform(required: Platform, actual: Platform) -> bool:
    return required.OS in ("", actual.OS) and (
        not required.Architecture
        or normalize_architecture(required.Architecture)
        == normalize_architecture(actual.Architecture)
    )


def normalize_architecture(name: str) -> str:
    """Return the name that images use for an architecture that a kernel reports."""
    return _ARCHITECTURES.get(name, name)
