"""Reasons why a node does not suit a task, one class each, in the words of `docker service ps`.

A lasting reason is the same for all tasks of a service until the node itself changes; other reasons
depend on the tasks that the node has.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import ClassVar

from api.types.nodes import NodeAvailability, NodeState, Platform
from api.wire_version import version_read
from manager.core.scheduler.constraint import is_met
from manager.core.scheduler.node_info import NodeInfo
from manager.core.scheduler.requirements import Requirements
from manager.core.scheduler.resources import NO_RESERVATION

_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "armv6l": "arm"}


Fits = Callable[[NodeInfo], bool]


class Filter:
    """One reason. `fits` tests a node; `is_asked` is False for tasks that need no test."""

    is_lasting: ClassVar[bool]
    reason: ClassVar[str]
    """The message; {nodes} is the number of nodes that it excludes."""

    def __init__(self, fits: Fits, *, is_asked: bool) -> None:
        self.fits = fits
        self.is_asked = is_asked

    def explain(self, nodes: int) -> str:
        """Return the message for this many nodes."""
        return self.reason.format(nodes=f"{nodes} node{'' if nodes == 1 else 's'}")


class ReadyFilter(Filter):
    """The node is up and accepts new tasks."""

    is_lasting = True
    reason = "{nodes} not available for new tasks"

    def __init__(self, _: Requirements) -> None:
        super().__init__(_is_ready, is_asked=True)


class VersionFilter(Filter):
    """The node's release can read everything in the task."""

    is_lasting = True
    reason = "this task is too new for the Skep version of {nodes}"

    def __init__(self, needs: Requirements) -> None:
        wanted = needs.wire_version
        super().__init__(
            lambda info: version_read(info.node.description) >= wanted, is_asked=wanted > 1
        )


class ResourceFilter(Filter):
    """The node has enough free CPUs, memory and generic resources."""

    is_lasting = False
    reason = "insufficient resources on {nodes}"

    def __init__(self, needs: Requirements) -> None:
        demand = needs.demand
        super().__init__(lambda info: info.free.has(demand), is_asked=demand != NO_RESERVATION)


class PluginFilter(Filter):
    """The node has the volume and log drivers. A node that reports no log driver has them all."""

    is_lasting = True
    reason = "missing plugin on {nodes}"

    def __init__(self, needs: Requirements) -> None:
        wanted = needs.plugins
        super().__init__(
            lambda info: all(_has_plugin(info, kind, name) for kind, name in wanted),
            is_asked=bool(wanted),
        )


class ConstraintFilter(Filter):
    """The node meets the placement constraints."""

    is_lasting = True
    reason = "scheduling constraints not satisfied on {nodes}"

    def __init__(self, needs: Requirements) -> None:
        constraints = needs.constraints
        super().__init__(lambda info: is_met(constraints, info.node), is_asked=bool(constraints))


class PlatformFilter(Filter):
    """The image supports the node's platform; an empty part of a platform matches any."""

    is_lasting = True
    reason = "unsupported platform on {nodes}"

    def __init__(self, needs: Requirements) -> None:
        wanted = needs.platforms
        super().__init__(
            lambda info: any(_runs_on(each, info.node.description.Platform) for each in wanted),
            is_asked=bool(wanted),
        )


class HostPortFilter(Filter):
    """No other task uses the host's ports."""

    is_lasting = False
    reason = "host-mode port already in use on {nodes}"

    def __init__(self, needs: Requirements) -> None:
        ports = needs.ports
        super().__init__(lambda info: ports.isdisjoint(info.ports), is_asked=bool(ports))


class MaxReplicasFilter(Filter):
    """The node has fewer tasks of the service than its maximum."""

    is_lasting = False
    reason = "max replicas per node limit exceed"

    def __init__(self, needs: Requirements) -> None:
        limit, service_id = needs.max_replicas, needs.service_id
        super().__init__(
            lambda info: info.by_service.get(service_id, 0) < limit, is_asked=limit > 0
        )


class VolumesFilter(Filter):
    """Volumes of storage plugins (CSI) are not supported, so no node has any."""

    is_lasting = True
    reason = "cannot fulfill requested CSI volume mounts on {nodes}"

    def __init__(self, needs: Requirements) -> None:
        super().__init__(lambda _: False, is_asked=needs.needs_cluster_volume)


def _is_ready(info: NodeInfo) -> bool:
    node = info.node
    return bool(
        node.status.State == NodeState.READY and node.spec.Availability == NodeAvailability.ACTIVE
    )


def _has_plugin(info: NodeInfo, kind: str, name: str) -> bool:
    if (kind, name) in info.plugins or (kind, f"{name}:latest") in info.plugins:
        return True
    return kind == "Log" and not any(each == "Log" for each, _ in info.plugins)


def _runs_on(wanted: Platform, actual: Platform) -> bool:
    return wanted.OS in ("", actual.OS) and (
        not wanted.Architecture
        or _architecture(wanted.Architecture) == _architecture(actual.Architecture)
    )


def _architecture(name: str) -> str:
    return _ARCHITECTURES.get(name, name)
