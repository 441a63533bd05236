"""Create an image from a container's changes, for `docker commit`."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass

import structlog

from engine.containers.changes import layer_paths
from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.pause import pause, unpause
from engine.containers.record import ContainerRecord
from engine.containers.rootfs_view import ensure_working_directory
from engine.core.containers.container_state import Status
from engine.core.containers.merge import merge
from engine.images.commit import CommitSpec, commit_image, parse_commit_reference
from skep.api.errors import SkepError
from skep.api.types.containers import ContainerConfig
from skep.process.tasks import run_to_completion

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class CommitRequest:
    """A commit request. Non-empty fields of `config` override the container's.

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
        paths = layer_paths(env, record)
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
    live = env.live.get_or_create(record.id)
    # Set before the pause, so that the node never reports this pause as a user's.
    if is_only_commit := live.commit_started_s is None:
        live.commit_started_s = env.clock.now_s()
    try:
        await pause(env, record.id)
        try:
            yield
        finally:
            await run_to_completion(_resume(env, record.id))
    finally:
        if is_only_commit:
            live.commit_started_s = None


async def _resume(env: ContainersEnv, container_id: str) -> None:
    try:
        await unpause(env, container_id)
    except SkepError as error:
        # A concurrent request has killed or unpaused the container.
        log.info("container.not_unpaused", container_id=container_id, reason=error.message)
