"""Restore a cluster from a repository, on a node that is in no swarm."""

from __future__ import annotations

import shutil
from collections.abc import Awaitable, Callable
from dataclasses import replace

from msgspec import structs

from agent.data.cluster.image_archive import ImageArchive
from agent.data.cluster.reader import Report, open_backup
from engine.images.access.views import restrict_to_namespace
from engine.images.env import ImagesEnv
from engine.images.remove import delete_image
from skep.api.access.image_namespaces import split_namespace
from skep.api.types.data.cluster_backups import (
    BackupImage,
    RepositoryRestoreRequest,
    RestoredCluster,
    RestoreEvent,
)
from skep.api.types.distribution.cluster_images import get_retention_tag
from skep.process.tasks import finish_in_thread, run_to_completion

CreateSwarm = Callable[[str, str], Awaitable[str]]
"""Takes the path and the key of a backup file, and returns the new manager's id."""


async def restore_cluster(
    env: ImagesEnv, request: RepositoryRestoreRequest, create_swarm: CreateSwarm, report: Report
) -> RestoredCluster:
    """Import the images, and then create the swarm, so that its first tasks find them.

    A failure removes the imported images. After a crash they stay, and the restore can be repeated.
    """
    importer, data_root = _Importer(env), env.settings.current.data_root
    try:
        async with open_backup(
            request.Repository, request.Choice, data_root, report, env.clock.now_ns()
        ) as backup:
            await backup.read_images(importer.add)
            await importer.add_tags()
            report(RestoreEvent(Message="Starting the manager"))
            node_id = await create_swarm(backup.path, backup.key)
    except BaseException:
        await run_to_completion(importer.undo())
        await finish_in_thread(shutil.rmtree, data_root / "restic/cache", ignore_errors=True)
        raise
    return RestoredCluster(
        NodeID=node_id,
        ClusterID=backup.summary.ClusterID,
        Time=backup.snapshot.Origin.Time,
        Nodes=backup.summary.Nodes,
        Repository=next(iter(backup.summary.Repositories), ""),
        IsAutolocked=backup.summary.IsAutolocked,
        Groups=backup.summary.Groups,
    )


class _Importer:
    """Imports images into their namespaces, and remembers what is new on this node."""

    def __init__(self, env: ImagesEnv) -> None:
        self._env = env
        self._old_ids = {image.id for image in env.store.all()}
        self._old_names = set(env.store.by_reference())
        self._images: list[BackupImage] = []
        self._ids: list[str] = []
        self._names: set[str] = set()

    async def add(self, image: BackupImage, archive: ImageArchive) -> None:
        images = replace(restrict_to_namespace(self._env, image.Namespace), is_automatic=True)
        self._names.add(f"{image.Grant.Repository}:{get_retention_tag(image.Grant.Digest)}")

        async def store() -> None:
            self._ids.append(await archive.import_into(images, image))

        await run_to_completion(store())  # or `undo` could miss the image
        images.store.resolve(str(image.Grant.reference))
        self._images.append(image)

    async def add_tags(self) -> None:
        """Give the images their tags, except those that this node has used for other images."""
        taken = set(map(split_namespace, self._old_names))
        for image in self._images:
            store = restrict_to_namespace(self._env, image.Namespace).store
            repository, pinned = image.Grant.Repository, str(image.Grant.reference)
            for tag_name in image.Tags:
                if (image.Namespace, name := f"{repository}:{tag_name}") not in taken:
                    self._names.add(name)
                    record = structs.replace(
                        store.resolve(pinned), tagged_ns=self._env.clock.now_ns()
                    )
                    await store.tag(name, record, store.find_index(pinned))

    async def undo(self) -> None:
        store = self._env.store
        used_ids = {ref.image_id for ref in self._env.container_image_refs()}
        for image_id in self._ids:
            if image_id not in self._old_ids | used_ids and (image := store.find(image_id)):
                await delete_image(self._env, image, 0)
        new_names = set(store.by_reference()) - self._old_names
        await store.untag([name for name in new_names if split_namespace(name)[1] in self._names])
