"""Copy files into and out of containers, for `docker cp` and `docker export`."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable
from dataclasses import dataclass
from typing import TypeVar

import structlog

from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.oci_spec import lookup_user
from engine.containers.record import ContainerRecord
from engine.containers.rootfs_view import RootfsStream, read_and_keep_mounted, rootfs_view
from engine.core.container_path import (
    ContainerPathNotFound,
    PathNotFound,
    RootfsReadOnly,
    TargetReadOnly,
    absolute_path,
    base_name,
    encode_stat_header,
)
from engine.runtime.ports.archiver import ExtractRequest, FileInfo
from skep.api.errors import SkepError

log = structlog.get_logger(__name__)

Result = TypeVar("Result")

_DRAIN_TIMEOUT_S = 30.0


@dataclass(frozen=True, slots=True)
class PutArchiveOptions:
    """The `noOverwriteDirNonDir` and `copyUIDGID` options of `put_archive`."""

    no_overwrite_dir_non_dir: bool = False
    copy_uid_gid: bool = False


async def path_stat(env: ContainersEnv, ref: str, path: str) -> str:
    """Return the X-Docker-Container-Path-Stat header of a path.

    Errors:  NoSuchContainer, ContainerPathNotFound.
    """
    record = env.store.resolve(ref)
    abs_path = absolute_path(path)
    async with rootfs_view(env, record) as view:
        info = await _translate_not_found(env.archiver.stat(view, abs_path), path, ref)
    return _build_stat_header(abs_path, info)


async def get_archive(env: ContainersEnv, ref: str, path: str) -> tuple[str, AsyncIterator[bytes]]:
    """Return the stat header of a path, and a tar stream of its content.

    Errors:  NoSuchContainer, ContainerPathNotFound, InvalidArgument (a parent is not a directory).
    """
    record = env.store.resolve(ref)
    abs_path = absolute_path(path)
    name = base_name(abs_path)
    (info, chunks), stack = await read_and_keep_mounted(
        env,
        record,
        lambda view: _translate_not_found(env.archiver.pack(view, abs_path, name), path, ref),
    )
    publish_event(env, record, "archive-path", path=path)
    return _build_stat_header(abs_path, info), RootfsStream(chunks, stack)


async def put_archive(
    env: ContainersEnv,
    ref: str,
    path: str,
    chunks: AsyncIterator[bytes],
    options: PutArchiveOptions,
) -> None:
    """Extract a tar into a directory of a container.

    Errors:  NoSuchContainer, ContainerPathNotFound, InvalidArgument (not a directory, not a tar),
             RootfsReadOnly, TargetReadOnly, Internal (no space).
    """
    record = env.store.resolve(ref)
    try:
        await _extract_archive(env, record, ref, absolute_path(path), chunks, options)
    except SkepError:
        await _drain_body(chunks)
        raise
    publish_event(env, record, "extract-to-dir", path=path)


async def _extract_archive(
    env: ContainersEnv,
    record: ContainerRecord,
    ref: str,
    path: str,
    chunks: AsyncIterator[bytes],
    options: PutArchiveOptions,
) -> None:
    async with rootfs_view(env, record) as view:
        owner = None
        if options.copy_uid_gid and record.config.User:
            user = await lookup_user(env, view.root, record.config.User, None)
            owner = (user.uid, user.gid)
        request = ExtractRequest(path, options.no_overwrite_dir_non_dir, owner)
        try:
            await _translate_not_found(env.archiver.extract(view, request, chunks), path, ref)
        except TargetReadOnly as error:
            if _is_in_mount(record, path):
                raise
            raise RootfsReadOnly from error


def _is_in_mount(record: ContainerRecord, path: str) -> bool:
    destinations = (mount.destination for mount in record.mounts)
    return any(f"{path}/".startswith(f"{destination}/") for destination in destinations)


async def _drain_body(chunks: AsyncIterator[bytes]) -> None:
    """Discard the rest of the request body; clients send it all before reading a response."""
    try:
        async with asyncio.timeout(_DRAIN_TIMEOUT_S):
            async for _ in chunks:
                pass
    except Exception as error:  # the request has already failed
        log.debug("container.upload_dropped", reason=repr(error))


async def _translate_not_found(work: Awaitable[Result], path: str, ref: str) -> Result:
    try:
        return await work
    except PathNotFound as error:
        raise ContainerPathNotFound(path, ref) from error


def _build_stat_header(abs_path: str, info: FileInfo) -> str:
    return encode_stat_header(
        base_name(abs_path), info.size, info.mode, info.mtime_ns, info.link_target
    )


async def export(env: ContainersEnv, ref: str) -> AsyncIterator[bytes]:
    """Return a container's rootfs as a tar stream. Errors: NoSuchContainer, RootfsUnavailable."""
    record = env.store.resolve(ref)
    chunks, stack = await read_and_keep_mounted(env, record, env.archiver.pack_rootfs, mounts=False)
    publish_event(env, record, "export")
    return RootfsStream(chunks, stack)
