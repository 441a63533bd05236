"""Mount a layer chain read-only, to read its files."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from engine.builder.env import BuildEnv
from engine.builder.fileops.file_tree import FileTree
from skep.api.ids import new_id


@asynccontextmanager
async def view_layers(env: BuildEnv, chain: Sequence[str]) -> AsyncIterator[FileTree]:
    """Yield a read-only mount of a layer chain. Errors: NotFound (a layer), Internal."""
    mount_id = new_id()
    view = await env.pins.create_mount_point(mount_id, 0)
    try:
        async with env.snapshotter.open_layers(env.cache.disk_names(chain), view) as directories:
            yield FileTree(view, tuple(reversed(directories)))
    finally:
        await env.pins.release(mount_id)
