"""The dependencies that are passed to each of the builder's operations."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from engine.builder.access.limits import BuildAccess
from engine.builder.cache.directories import CacheDirectories
from engine.builder.cache.partitions import CachePartitions
from engine.builder.cache.store import LayerCache
from engine.builder.classic.active_builds import ActiveBuilds
from engine.builder.client import BuildUploads
from engine.builder.executor.cgroups import BuildCgroups
from engine.builder.executor.runc import ForegroundRunner
from engine.builder.fileops.files import FileOps
from engine.builder.mounts import StepMounts
from engine.builder.snapshots.snapshotter import StepSnapshotter
from engine.builder.solver.running_steps import RunningSteps
from engine.builder.sources.provider import SourceProvider
from engine.containers.env import ContainersEnv
from engine.containers.etc_files import host_gateway
from engine.containers.tracker import ContainerTracker
from engine.containers.user_namespace import get_export_id_maps
from engine.core.id_maps import IdMaps
from engine.events.bus import EventBus
from engine.images.env import ImagesEnv
from engine.runtime.ports.archiver import Archiver
from engine.settings import LiveSettings
from engine.volumes.ports.container_files import PinnedPaths
from skep.api.access.unrestricted import Unrestricted
from skep.process.clock import Clock


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildEnv:
    """The stores and adapters that the builder's operations use.

    The executor passes `containers` to the functions that configure a container, so that a RUN step
    gets the same defaults and checks as `docker run`.
    """

    settings: LiveSettings
    version: str
    clock: Clock
    events: EventBus
    tracker: ContainerTracker  # used to spawn background tasks, which end when the daemon stops
    images: ImagesEnv
    containers: ContainersEnv
    pins: PinnedPaths  # provides temporary mount points
    archiver: Archiver
    files: FileOps
    sources: SourceProvider
    uploads: BuildUploads
    snapshotter: StepSnapshotter
    runner: ForegroundRunner
    cgroups: BuildCgroups
    mounts: StepMounts
    cache: LayerCache
    cache_dirs: CacheDirectories
    running_steps: RunningSteps
    active_builds: ActiveBuilds
    history_dir: Path
    access: BuildAccess | Unrestricted
    namespace: str = ""  # identifies a restricted user's partition of the cache and history
    partitions: CachePartitions | None = None  # None for restricted users

    @property
    def export_id_maps(self) -> IdMaps | None:
        """The ID maps that translate file owners on disk to owners in an archive."""
        return get_export_id_maps(self.containers)

    @property
    def host_gateway(self) -> str:
        """The address that `host-gateway` resolves to, or "" if there is none."""
        return host_gateway(self.containers)
