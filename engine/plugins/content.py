"""Store each version of a plugin in its own blob store and snapshotter.

Both live in the version's *content directory*. Plugins share nothing with images or with each
other, so garbage collection only has to delete that directory, and plugin files keep their host
uids and gids under `userns-remap`.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, closing
from pathlib import Path

from engine.images.adapters.blobs import FileBlobStore
from engine.images.adapters.overlayfs import OverlaySnapshotter
from engine.images.ports import BlobStore
from engine.plugins.disk import ROOTFS_ID, PluginDisk, run_on_disk


@asynccontextmanager
async def stage_content(disk: PluginDisk) -> AsyncIterator[Path]:
    """Yield a new content directory, and delete it on exit unless the caller has moved it."""
    directory = await run_on_disk(disk.create_staging)
    try:
        yield directory
    finally:
        await run_on_disk(disk.delete, directory.parent)


async def open_blobs(directory: Path) -> BlobStore:
    """Open the blob store of a content directory."""
    return await run_on_disk(FileBlobStore, directory)


async def unpack_rootfs(directory: Path, layers: Sequence[Path]) -> None:
    """Create the root filesystem from verified blobs, base first. Errors: InvalidArgument."""
    with closing(await run_on_disk(OverlaySnapshotter, directory)) as snapshotter:
        chain_ids: list[str] = []
        for blob in layers:
            # Do not verify diff ids: dockerd records the compressed layer's digest as the diff id.
            layer = await snapshotter.unpack(chain_ids[-1] if chain_ids else None, blob)
            chain_ids.append(layer.chain_id)
        await snapshotter.prepare(ROOTFS_ID, chain_ids)


async def mount_rootfs(directory: Path) -> None:
    """Mount the root filesystem, unless it is mounted."""
    with closing(await run_on_disk(OverlaySnapshotter, directory)) as snapshotter:
        await snapshotter.mount(ROOTFS_ID)
