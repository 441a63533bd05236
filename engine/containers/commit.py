"""List a container's changes (`docker diff`), and create an image from them (`docker commit`)."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass

import structlog

from engine.containers.core.container_state import Status
from engine.containers.core.merge import merge
from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.pause import pause, unpause
from engine.containers.record import ContainerRecord
from engine.containers.rootfs_view import ensure_working_directory
from engine.containers.user_namespace import get_export_id_maps
from engine.images.commit import CommitSpec, commit_image, parse_commit_reference
from engine.runtime.ports.archiver import LayerPaths
from skep.api.errors import SkepError
from skep.api.types.containers import ContainerConfig, FilesystemChange
from skep.process.tasks import run_to_completion

log = structlog.get_logger(__name__)

# Mount points that the engine creates when a container starts. They do not count as changes.
_MOUNT_POINTS = (
    "/.dockerenv", "/dev", "/dev/console", "/dev/mqueue", "/dev/pts", "/dev/shm",  # noqa: S108  (mount points)
    "/etc", "/etc/mtab",
    "/etc/hostname", "/etc/hosts", "/etc/resolv.conf", "/proc", "/run", "/run/secrets", "/sbin",
    "/sbin/docker-init", "/sys", "/sys/fs", "/sys/fs/cgroup",
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class CommitRequest:
    """A commit request. Non-empty fields of `config` override the container's config.

    `apply_changes` applies the Dockerfile instructions of `--change` to the config. The route
    supplies it, because the Dockerfile parser belongs to a higher layer.
    """

    repository: str = ""
    tag: str = ""
    author: str = ""
    comment: str = ""
    pause: bool = True
    apply_changes: Callable[[ContainerConfig], ContainerConfig] = lambda config: config
    config: ContainerConfig | None = None


async def commit(env: ContainersEnv, ref: str, request: CommitRequest) -> str:
    """Commit the container, and return the new image's id.

    With `request.pause`, the container is paused during the commit.

    Errors:  NoSuchContainer, NoSuchImage, InvalidArgument (name, changes), Internal (disk).
    """
    record = env.store.resolve(ref)
    config = record.config
    if request.config is not None and request.config != ContainerConfig():
        config = merge(request.config, config)
    spec = CommitSpec(
        parent_id=record.image_id,
        config=request.apply_changes(config),
        command=" ".join(record.config.Cmd or []),
        reference=parse_commit_reference(request.repository, request.tag),
        author=request.author,
        comment=request.comment,
    )
    await ensure_working_directory(env, record)
    async with _pause_during_commit(env, record, should_pause=request.pause):
        paths = _layer_paths(env, record)
        image = await commit_image(
            env.images, spec, lambda file: env.archiver.write_changes(paths, file)
        )
    attributes = {"comment": request.comment, "imageID": image.id, "imageRef": spec.reference}
    publish_event(env, record, "commit", **attributes)
    return image.id


@asynccontextmanager
async def _pause_during_commit(
    env: ContainersEnv, record: ContainerRecord, *, should_pause: bool
) -> AsyncIterator[None]:
    if not should_pause or record.state.status is not Status.RUNNING:
        yield
        return
    tracked = env.tracker.get_or_create(record.id)
    # Record the commit's start time before pausing, so that the node never reports the pause as
    # user-initiated.
    if is_first_commit := tracked.commit_started_s is None:
        tracked.commit_started_s = env.clock.now_s()
    try:
        await pause(env, record.id)
        try:
            yield
        finally:
            await run_to_completion(_resume(env, record.id))
    finally:
        if is_first_commit:
            tracked.commit_started_s = None


async def _resume(env: ContainersEnv, container_id: str) -> None:
    try:
        await unpause(env, container_id)
    except SkepError as error:
        # A concurrent request has killed or unpaused the container.
        log.info("container.not_unpaused", container_id=container_id, reason=error.message)


async def changes(env: ContainersEnv, ref: str) -> list[FilesystemChange] | None:
    """Return a container's file system changes, or None if there are none.

    Each directory is listed before its contents.
    Errors:  NoSuchContainer.
    """
    record = env.store.resolve(ref)
    await ensure_working_directory(env, record)
    file_changes = await env.archiver.changes(_layer_paths(env, record))
    return [FilesystemChange(change.path, change.kind) for change in file_changes] or None


def _layer_paths(env: ContainersEnv, record: ContainerRecord) -> LayerPaths:
    """Return the paths of a container's writable layer and of its image's layers."""
    upper, lowers = env.images.snapshotter.rootfs_paths(record.id, record.chain_ids)
    return LayerPaths(upper, lowers, _MOUNT_POINTS, get_export_id_maps(env))
