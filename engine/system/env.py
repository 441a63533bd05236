"""The dependencies of system operations."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

from msgspec import Struct

from engine.events.bus import EventBus
from engine.ports.cluster import ClusterProvider, NoCluster
from engine.runtime.ports.host import Host
from engine.settings import LiveSettings
from skep.process.clock import Clock


class ObjectCounts(Struct, frozen=True):
    """The numbers of containers, by state, and of images."""

    running: int = 0
    paused: int = 0
    stopped: int = 0
    images: int = 0


class DiskUsage(Struct, frozen=True, kw_only=True):
    """The disk usage of one object type; sizes are in bytes, and `items` are API objects."""

    items: Sequence[Any] = ()
    active: int = 0
    size: int = 0
    reclaimable: int = 0


Version = tuple[int, int]
UsageKind = Literal["container", "image", "volume", "build-cache"]


@dataclass(frozen=True, slots=True, kw_only=True)
class SystemEnv:
    """The dependencies of system operations; other packages provide `counts` and `usages`.

    Each function in `usages` takes the client's API version, which determines the format of
    the items that it returns.
    """

    settings: LiveSettings
    events: EventBus
    clock: Clock
    host: Host
    version: str
    counts: Callable[[], ObjectCounts]
    usages: Mapping[UsageKind, Callable[[Version], Awaitable[DiskUsage]]] = field(
        default_factory=dict
    )
    cluster: ClusterProvider = field(default_factory=NoCluster)
    list_plugins: Callable[[], Awaitable[Mapping[str, list[str]]]] | None = None  # by capability
    cgroup_driver: str = "cgroupfs"
    has_selinux: bool = False
    apparmor_warnings: Callable[[], Awaitable[list[str]]] | None = None  # None without AppArmor
