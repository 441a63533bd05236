"""Create an image from a container's changes."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass

import structlog

from api.errors import SkepError
from api.types.containers import ContainerConfig
from engine.containers.changes import layer_paths
from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.pause import pause
from engine.containers.record import ContainerRecord
from engine.containers.unpause import unpause
from engine.core.containers.container_state import Status
from engine.core.containers.merge import merge
from engine.images.commit import CommitOrder, commit_image, commit_reference
from process.tasks import run_to_completion

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class CommitRequest:
    """The client's request. Fields of `config` override the container's, except empty ones.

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
    """Return the new image's id; with `pause` the container is frozen meanwhile.

    Errors:  NoSuchContainer, NoSuchImage, InvalidArgument (name, changes), Internal (disk).
    """
    record = env.store.resolve(ref)
    config = record.config
    if request.config is not None and request.config != ContainerConfig():
        config = merge(request.config, config)
    order = CommitOrder(
        parent_id=record.image_id,
        config=request.apply_changes(config),
        command=" ".join(record.config.Cmd or []),
        reference=commit_reference(request.repository, request.tag),
        author=request.author,
        comment=request.comment,
    )
    async with _standing_still(env, record, wanted=request.pause):
        paths = layer_paths(env, record)
        image = await commit_image(
            env.images, order, lambda file: env.archiver.write_changes(paths, file)
        )
    about = {"comment": request.comment, "imageID": image.id, "imageRef": order.reference}
    publish_event(env, record, "commit", **about)
    return image.id


@asynccontextmanager
async def _standing_still(
    env: ContainersEnv, record: ContainerRecord, *, wanted: bool
) -> AsyncIterator[None]:
    if not wanted or record.state.status is not Status.RUNNING:
        yield
        return
    await pause(env, record.id)
    try:
        yield
    finally:
        await run_to_completion(_go_on(env, record.id))


async def _go_on(env: ContainersEnv, container_id: str) -> None:
    try:
        await unpause(env, container_id)
    except SkepError as error:
        # Another request has killed or resumed it meanwhile.
        log.info("container.not_unpaused", container_id=container_id, reason=error.message)
