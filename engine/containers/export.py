"""Export a container's rootfs as a tar, without its mounts, for `docker export`."""

from __future__ import annotations

from collections.abc import AsyncIterator

from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.rootfs_view import RootfsStream, read_and_keep_mounted


async def export(env: ContainersEnv, ref: str) -> AsyncIterator[bytes]:
    """Return the tar. Errors: NoSuchContainer, RootfsUnavailable."""
    record = env.store.resolve(ref)
    chunks, stack = await read_and_keep_mounted(env, record, env.archiver.pack_rootfs, mounts=False)
    publish_event(env, record, "export")
    return RootfsStream(chunks, stack)
