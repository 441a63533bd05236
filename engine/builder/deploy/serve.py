"""Serve one build of a deploy: receive its files, build, and tag the image for the cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from functools import partial
from typing import Final, NoReturn

import structlog

from engine.builder.build import build, release_result
from engine.builder.deploy.channel import BuildChannel
from engine.builder.deploy.client import DeployClient, receive_context
from engine.builder.deploy.request import to_messages, to_request
from engine.builder.deploy.volume_files import hash_volume_files
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.env import BuildEnv
from engine.builder.exporters.image import export_image
from engine.builder.exporters.index import export_index
from engine.builder.progress.events import Vertex
from engine.builder.progress.journal import ProgressJournal, compute_vertex_id, report_step
from engine.builder.requests import BuildRequest, BuildResult
from engine.images.select_platform import choose_image
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument, NotFound, SkepError
from skep.api.http.hijack import Duplex
from skep.api.ids import new_id
from skep.api.references import Reference
from skep.api.types.deploys.stack_builds import (
    HEARTBEAT_INTERVAL_S,
    BuildFailed,
    BuildStart,
    BuildSucceeded,
    Heartbeat,
)
from skep.api.types.distribution.cluster_images import get_retention_tag
from skep.process.tasks import cancel, wait_first

log = structlog.get_logger(__name__)

_MAX_REPOSITORIES: Final = 200
_EVENTS_PER_BATCH: Final = 200
_EXPORT_STEP: Final = "exporting the image"


def check_repositories(env: BuildEnv, repositories: Sequence[Reference]) -> None:
    """Authorize the names of a build's image. Errors: InvalidArgument, PermissionDenied."""
    if not 0 < len(repositories) <= _MAX_REPOSITORIES:
        raise InvalidArgument(f"a build needs 1 to {_MAX_REPOSITORIES} repositories in `t`")
    env.images.check_names([repository.with_default_tag() for repository in repositories])


async def serve_build(
    env: BuildEnv, user: str, repositories: Sequence[Reference], duplex: Duplex
) -> None:
    """Run a build, and send its result. It is cancelled if the client disconnects."""
    env = replace(env, images=replace(env.images, is_automatic=True))
    channel = BuildChannel(duplex)
    try:
        result = await wait_first(
            _receive_and_build(env, user, repositories, channel), _send_heartbeats(env, channel)
        )
    except SkepError as error:
        result = _describe_failure(error)
    log.info(
        "build.deploy_finished",
        repository=repositories[0].familiar,
        succeeded=isinstance(result, BuildSucceeded),
    )
    await channel.send(result)
    with suppress(TimeoutError):
        await channel.discard_input()


async def _send_heartbeats(env: BuildEnv, channel: BuildChannel) -> NoReturn:
    while True:
        await env.clock.sleep(HEARTBEAT_INTERVAL_S)
        await channel.send(Heartbeat())


async def _receive_and_build(
    env: BuildEnv, user: str, repositories: Sequence[Reference], channel: BuildChannel
) -> BuildSucceeded | BuildFailed:
    start = await channel.receive(BuildStart)
    request = to_request(new_id(), start, env.images.platform)
    if env.access is not UNRESTRICTED:
        env.access.check_options(request.options)
    if start.Reuse and _has_image(env, start.Reuse, request):
        return BuildSucceeded(start.Reuse.partition("@")[2])
    async with AsyncExitStack() as leases:
        roots = {}
        for context in start.Contexts:
            # Each scope has its own cache directories, and the key separates its users.
            key = "\0".join((context.Name, "deploy", user, repositories[0].name))
            directory = await leases.enter_async_context(env.cache_dirs.lease_local_copy(key))
            roots[context.Name] = await receive_context(channel, directory, context)
        client = DeployClient(channel, start, roots)
        try:
            return await wait_first(
                _build_with_progress(
                    env, request, client, repositories, channel, start.VolumePaths
                ),
                client.receive_replies(),
            )
        except SkepError as error:
            if not client.needs_whole_context:
                raise
            return BuildFailed(Message=error.message, NeedsWholeContext=True)


def _has_image(env: BuildEnv, reference: str, request: BuildRequest) -> bool:
    """Return whether the user has an image on this node, for all platforms of a build."""
    try:
        for platform in request.options.platforms or (env.images.platform,):
            image = choose_image(env.images, reference, platform)
            env.images.store.usage.await_spec(image.id, env.clock.now_ns())
    except NotFound:
        return False
    return True


async def _build_with_progress(
    env: BuildEnv,
    request: BuildRequest,
    client: DeployClient,
    repositories: Sequence[Reference],
    channel: BuildChannel,
    volume_paths: Sequence[str],
) -> BuildSucceeded:
    journal = ProgressJournal()
    sender = asyncio.create_task(_send_progress(journal, channel))
    try:
        try:
            result = await build(env, request, client, journal)
            try:
                vertex = Vertex(id=compute_vertex_id(_EXPORT_STEP), name=_EXPORT_STEP)
                with report_step(journal, env.clock.now_ns, vertex):
                    files = await hash_volume_files(env, result.images[0], volume_paths, journal)
                    digest = await _export(env, result, repositories)
            finally:
                release_result(env, result)
        except SkepError:
            journal.close()
            await sender  # the failed step's output precedes the error
            raise
        journal.close()
        await sender
        return BuildSucceeded(digest, files)
    finally:
        await cancel(sender)


async def _send_progress(journal: ProgressJournal, channel: BuildChannel) -> None:
    with suppress(ConnectionError):  # the receiving task notices it too, and cancels the build
        async for events in journal.follow():
            for start in range(0, len(events), _EVENTS_PER_BATCH):
                await channel.send(*to_messages(events[start : start + _EVENTS_PER_BATCH]))
                await asyncio.sleep(0)


async def _export(env: BuildEnv, result: BuildResult, repositories: Sequence[Reference]) -> str:
    """Store the image under its retention tags alone; return the digest that services pin."""
    list_names = partial(_list_retention_names, repositories)
    if len(result.images) > 1:
        index = await export_index(
            env, result, (), _ignore, {}, with_attestations=False, name_by_digest=list_names
        )
        env.images.store.usage.await_spec(index.image, env.clock.now_ns())
        return index.descriptor.digest
    image = await export_image(env, result.images[0], (), _ignore)
    env.images.store.usage.await_spec(image.id, env.clock.now_ns())
    await export_image(env, result.images[0], list_names(image.id), _ignore)  # only tags it
    return image.id


def _list_retention_names(repositories: Sequence[Reference], digest: str) -> list[Reference]:
    return [repository.with_tag(get_retention_tag(digest)) for repository in repositories]


def _ignore(_status: str) -> None:
    pass


def _describe_failure(error: SkepError) -> BuildFailed:
    lines = error.lines if isinstance(error, DockerfileError) else ()
    return BuildFailed(Message=error.message, Line=lines[0].first if lines else 0)
