"""The dependencies of container operations."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from engine.containers.record import ContainerRecord
from engine.containers.scopes import NodeScopes
from engine.containers.security.apparmor import AppArmor
from engine.containers.store import ContainerStore
from engine.containers.tracker import ContainerTracker
from engine.events.bus import EventBus
from engine.images.env import ImagesEnv
from engine.logs.ports import LogDelivery, LogFiles, LogRotator
from engine.networks.env import NetworksEnv
from engine.ports.plugins import Plugins
from engine.runtime.ports.archiver import Archiver
from engine.runtime.ports.host import Kernel, ProcessLister, StatsFiles
from engine.runtime.ports.runtime import Bundles, Monitor, OciRuntime
from engine.settings import LiveSettings
from engine.trust.enforcer import TrustEnforcer
from engine.volumes.env import VolumesEnv
from engine.volumes.ports.container_files import ContainerFiles, Rootfs
from skep.process.clock import Clock

if TYPE_CHECKING:
    from engine.containers.security.selinux import SELinux


class LogKeeper(Protocol):
    """Takes over the logs of containers that are being removed; the agent implements it."""

    def announce(self, record: ContainerRecord) -> None:
        """Note that a container has left the store, and that `keep` will follow."""

    async def keep(self, record: ContainerRecord) -> None:
        """Move a container's log away if it is worth keeping. Idempotent; never fails."""


@dataclass(frozen=True, slots=True)
class ContainersEnv:
    """The stores and adapters that container operations use."""

    settings: LiveSettings
    store: ContainerStore
    tracker: ContainerTracker
    images: ImagesEnv
    volumes: VolumesEnv
    networks: NetworksEnv
    events: EventBus
    clock: Clock
    monitor: Monitor
    runtime: OciRuntime
    rootfs: Rootfs
    bundles: Bundles
    files: ContainerFiles
    kernel: Kernel
    logs: LogFiles
    log_rotator: LogRotator
    log_delivery: LogDelivery
    processes: ProcessLister
    stats: StatsFiles
    archiver: Archiver
    trust: TrustEnforcer
    plugins: Plugins | None = None
    scopes: NodeScopes = field(default_factory=NodeScopes)
    # Pre-start checks that the agent registers, by name. A check raises SkepError to block a start.
    start_checks: dict[str, Callable[[ContainerRecord], None]] = field(default_factory=dict)
    log_keeper: LogKeeper | None = None
    apparmor: AppArmor | None = None
    selinux: SELinux | None = None
