"""A preview's data in the engine, and in the kept logs."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from agent.images.cleanup.collector import ImageCollector
from agent.kept_logs.keeper import TaskLogKeeper
from engine.builder.cache.partitions import list_caches
from engine.builder.env import BuildEnv
from engine.containers.env import ContainersEnv
from engine.containers.remove import remove as remove_container
from engine.images.retention import release_repositories
from engine.volumes.create import remove_label
from engine.volumes.record import VolumeRecord
from engine.volumes.remove import remove as remove_volume
from skep.api.errors import Conflict, NotFound
from skep.api.previews import PREVIEW_LABEL, read_preview_id


@dataclass(frozen=True, slots=True)
class EngineData:
    """Implements `NodeData`."""

    containers: ContainersEnv
    logs: TaskLogKeeper
    images: ImageCollector
    builds: BuildEnv

    async def remove_containers(self, stack: str, preview_id: str) -> None:
        """Remove the containers whose tasks the node has lost, as in a power cut, and all logs."""
        for record in self.containers.store.all():
            origin = record.stack, read_preview_id(record.config.Labels)
            if record.is_task and origin == (stack, preview_id):
                with suppress(NotFound):
                    await remove_container(self.containers, record.id, force=True, volumes=True)
        await self.logs.delete_preview_logs(stack, preview_id)

    def list_volumes(self) -> Sequence[VolumeRecord]:
        """Return the local volumes. A plugin's may hold data from before their record."""
        return self.containers.volumes.store.list_local()

    def is_mounted(self, name: str) -> bool:
        """Return whether a container, running or not, has a volume."""
        return bool(self.containers.volumes.store.references(name))

    async def delete_volume(self, volume: VolumeRecord) -> None:
        """Delete a volume. Errors: Conflict if it is mounted, or was replaced."""

        def check(current: VolumeRecord) -> None:
            if current != volume:
                raise Conflict(f"volume {volume.name} was replaced since it was listed")

        await remove_volume(self.containers.volumes, volume.name, check=check)

    async def spare_volume(self, volume: VolumeRecord) -> None:
        """Take the preview's id off a volume."""
        await remove_label(self.containers.volumes, volume.name, PREVIEW_LABEL)

    async def release_builds(self, repositories: Sequence[str], unused: Sequence[str]) -> None:
        """Delete the build contexts, the tags in `unused`, and soon the unneeded images."""
        await release_repositories(self.containers.images, unused)
        self.images.release(repositories)
        for cache in list_caches(self.builds):  # each scope has its own
            await cache.cache_dirs.drop_deploy_copies(repositories)
