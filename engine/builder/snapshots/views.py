"""Look into trees of steps."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from api.ids import new_id
from engine.builder.env import BuildEnv
from engine.builder.fileops.file_tree import FileTree


@asynccontextmanager
async def view_layers(env: BuildEnv, tree: Sequence[str]) -> AsyncIterator[FileTree]:
    """Lend a read-only mount of a tree. Errors: NotFound (a layer), Internal."""
    key = new_id()
    view = await env.pins.create_mount_point(key, 0)
    try:
        async with env.snapshotter.open_layers(env.cache.disk_names(tree), view) as layers:
            yield FileTree(view, tuple(reversed(layers)))
    finally:
        await env.pins.release(key)
