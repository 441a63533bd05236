"""Create the builder's adapters, and assemble them into a `BuildEnv`."""

from __future__ import annotations

from contextlib import AsyncExitStack, ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path

from engine.builder.cache.directories import CacheDirectories
from engine.builder.cache.partitions import CachePartitions, PartitionRecords
from engine.builder.cache.store import LayerCache
from engine.builder.classic.active_builds import ActiveBuilds
from engine.builder.env import BuildEnv
from engine.builder.executor.cgroups import BuildCgroups
from engine.builder.executor.runc import ForegroundRunner
from engine.builder.fileops.files import FileOps
from engine.builder.mounts import StepMounts
from engine.builder.snapshots.snapshotter import StepSnapshotter
from engine.builder.solver.running_steps import RunningSteps
from engine.builder.sources.disk_provider import DiskSourceProvider
from engine.builder.sources.uploaded_contexts import UploadedContexts
from engine.containers.env import ContainersEnv
from engine.ports.records import Records
from skep.api.access.unrestricted import UNRESTRICTED
from skep.process.version import installed_version


def create_build_env(
    containers: ContainersEnv, resources: AsyncExitStack, records: Records
) -> BuildEnv:
    """Create the builder's environment. Closing `resources` closes its adapters."""
    settings = containers.settings.current
    root, clock = settings.data_root / "build", containers.clock
    # Images and builds share one snapshotter, so exporting a step's layer only needs a rename.
    snapshotter = containers.images.snapshotter
    assert isinstance(snapshotter, StepSnapshotter)
    mounts = StepMounts(settings.data_root, settings.id_maps)
    resources.callback(mounts.close)
    files = FileOps(root / "files")
    resources.callback(files.close)
    sources = DiskSourceProvider(root / "sources", files, clock)
    resources.callback(sources.close)
    uploads = UploadedContexts(root / "uploads", containers.archiver)
    resources.callback(uploads.close)
    env = BuildEnv(
        settings=containers.settings,
        version=installed_version(),
        clock=clock,
        events=containers.events,
        tracker=containers.tracker,
        images=containers.images,
        containers=containers,
        pins=containers.volumes.pins,
        archiver=containers.archiver,
        files=files,
        sources=sources,
        uploads=uploads,
        snapshotter=snapshotter,
        runner=ForegroundRunner(containers.settings),
        cgroups=BuildCgroups(settings.exec_root / "build-groups"),
        mounts=mounts,
        cache=LayerCache(records, containers.images.store),
        cache_dirs=CacheDirectories(records, mounts, clock),
        running_steps=RunningSteps(containers.kernel.features().cpus),
        active_builds=ActiveBuilds(),
        history_dir=root / "history",
        access=UNRESTRICTED,
    )
    # A cache partition is a separate build cache for restricted users. Partitions need their own
    # exit stack: they are created on demand, after the caller has moved the callbacks of
    # `resources` to another stack.
    partition_resources = resources.enter_context(ExitStack())
    create_partition = partial(_create_partition, env, partition_resources, records)
    return replace(env, partitions=CachePartitions(root / "scopes", create_partition))


def _create_partition(
    env: BuildEnv, resources: ExitStack, all_records: Records, namespace: str, root: Path
) -> BuildEnv:
    """Return the environment of one cache partition, with a separate build cache and history."""
    records = PartitionRecords(all_records, namespace)
    mounts = StepMounts(root, env.settings.current.id_maps)
    resources.callback(mounts.close)
    sources = DiskSourceProvider(root / "sources", env.files, env.clock)
    resources.callback(sources.close)
    return replace(
        env,
        namespace=namespace,
        sources=sources,
        mounts=mounts,
        cache=LayerCache(records, env.images.store),
        cache_dirs=CacheDirectories(records, mounts, env.clock),
        active_builds=ActiveBuilds(),
        history_dir=root / "history",
    )
