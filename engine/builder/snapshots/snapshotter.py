"""Trees of build steps on overlayfs: a container's tree whose upper directory becomes a layer.

<data root>/roots/<tree>/places   mount points that the layers lack, see mount_places.py
"""

from __future__ import annotations

import asyncio
import errno
import os
import secrets
from collections.abc import AsyncIterator, Sequence
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from api.errors import InvalidArgument
from engine.adapters.images.disk_usage import usage_of
from engine.adapters.images.overlayfs import OverlaySnapshotter, staging_in
from engine.adapters.mounts import detach
from engine.builder.fileops.file_tree import NewLayer
from engine.builder.snapshots.mount_points import MountPoint, create_mount_points
from engine.core.images.manifest import MAX_LAYERS
from process.linux import mount
from process.tasks import run_to_completion

_VOLATILE = ",volatile"


@dataclass(frozen=True, slots=True)
class DiskSpace:
    """A disk's total and free bytes."""

    total_bytes: int
    free_bytes: int


class StepSnapshotter(OverlaySnapshotter):
    """Fulfils `Snapshotter` and `StepTrees`.

    Steps are mounted volatile where the kernel can: what they sync need not reach the disk before
    they go on, for a build that a power cut ends is made again.
    """

    async def create_snapshot(
        self, tree_id: str, layers: Sequence[str], places: Sequence[MountPoint] = ()
    ) -> Path:
        """Make and mount an empty writable tree over the layers, base first; return its root."""
        links = await self._prepare_step(tree_id, layers)
        try:
            await self._run(self._mount_step, tree_id, links, places)
        except BaseException:
            await self.discard(tree_id)
            raise
        return self.root(tree_id)

    async def create_unmounted(self, tree_id: str, layers: Sequence[str]) -> NewLayer:
        """Make a tree that is written without a mount; what is below is shown read-only."""
        links = await self._prepare_step(tree_id, layers)
        below = self.root(tree_id)
        try:
            await self._run(self._mount_view, links, below)
        except BaseException:
            await self.discard(tree_id)
            raise
        return NewLayer(self._roots / tree_id / "upper", below if links else None)

    async def create_over_directory(self, tree_id: str, folder: Path) -> Path:
        """Make and mount a writable tree over a directory of the host; return its root."""
        await self._prepare(tree_id, [], ())
        try:
            await self._run(self._mount_over, tree_id, folder)
        except BaseException:
            await self.discard(tree_id)
            raise
        return self.root(tree_id)

    async def commit(self, tree_id: str, layer_id: str) -> None:
        """Make a layer of a tree by renaming what it holds; nothing is copied."""
        try:
            await self._run(self._finish, tree_id, layer_id)
        except asyncio.CancelledError:
            await run_to_completion(self.remove_layer(layer_id))
            raise

    async def discard(self, tree_id: str) -> None:
        """Unmount and delete a tree, if it exists."""
        await self.remove(tree_id)

    async def rename_layer(self, layer_id: str, chain_id: str) -> None:
        """Give a layer the name that images know it by; trees that stand on it do not notice."""
        await self._run(self._rename, layer_id, chain_id, self._link(layer_id))
        self._link_by_chain[chain_id] = self._link_by_chain.pop(layer_id)

    async def disk_space(self) -> DiskSpace:
        """Return the size of the disk that layers are on."""
        found = await self._run(os.statvfs, self._layers)
        return DiskSpace(found.f_blocks * found.f_frsize, found.f_bavail * found.f_frsize)

    async def layer_usage(self, layer_id: str) -> int:
        """Return the bytes of a layer's files."""
        async with self.open_layers([layer_id]) as (path,):
            return await self._run(usage_of, path)

    @asynccontextmanager
    async def open_layers(
        self, layers: Sequence[str], view: Path | None = None
    ) -> AsyncIterator[list[Path]]:
        """Lend the directories of layers by open descriptors, which outlast a rename."""
        links, reader = [self._link(each) for each in layers], secrets.token_hex(8)
        with ExitStack() as held:
            self._views[reader] = links
            held.callback(self._views.pop, reader)
            if view is not None:
                await self.mount_view(layers, view)
            yield await self._run(self._open_all, links, held)

    def _open_all(self, links: Sequence[str], held: ExitStack) -> list[Path]:
        paths = []
        with self._rename_lock:
            for link in links:
                opened = os.open(self._links / link, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
                held.callback(os.close, opened)
                paths.append(Path(f"/proc/{os.getpid()}/fd/{opened}"))  # for child processes too
        return paths

    async def _prepare_step(self, tree_id: str, layers: Sequence[str]) -> list[str]:
        if len(layers) >= MAX_LAYERS:
            raise InvalidArgument("max depth exceeded")
        links = [self._link(each) for each in reversed(layers)]
        await self._prepare(tree_id, links, ())
        return links

    def _mount_step(self, tree_id: str, links: Sequence[str], places: Sequence[MountPoint]) -> None:
        lower = [f"l/{link}" for link in links] or [self._empty()]
        self._mount_volatile(tree_id, lower)
        tree = self._roots / tree_id
        if places and create_mount_points(tree / "merged", tree / "places", places, self._owner):
            detach(tree / "merged")
            self._mount_volatile(tree_id, [f"../roots/{tree_id}/places", *lower])

    def _mount_over(self, tree_id: str, folder: Path) -> None:
        held = os.open(folder, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            # The descriptor's own entry: a path may have signs that separate mount options.
            self._mount_volatile(tree_id, [f"/proc/thread-self/fd/{held}"])
        finally:
            os.close(held)

    def _mount_volatile(self, tree_id: str, lower: Sequence[str]) -> None:
        tree, base = self._roots / tree_id, f"../roots/{tree_id}"
        data = f"lowerdir={':'.join(lower)},upperdir={base}/upper,workdir={base}/work"
        with self._rename_lock:
            try:
                _forget_volatile(tree)
                mount("overlay", tree / "merged", "overlay", 0, data + self._options + _VOLATILE)
            except OSError as error:
                if error.errno != errno.EINVAL:  # kernels before 5.10
                    raise
                mount("overlay", tree / "merged", "overlay", 0, data + self._options)

    def _finish(self, tree_id: str, layer_id: str) -> None:
        tree = self._roots / tree_id
        detach(tree / "merged")
        staging = staging_in(self._layers)
        staging.mkdir(mode=0o700)
        (staging / "unlisted").touch()  # the kernel gave its directories their attributes
        (tree / "upper").rename(staging / "diff")
        try:
            self._link_by_chain[layer_id] = self._commit(staging, layer_id)
        except OSError:
            self._trash.discard(staging)
            raise
        self._trash.discard(tree)
        self._rootfs_links.pop(tree_id, None)

    def _rename(self, layer_id: str, chain_id: str, link: str) -> None:
        before, after = (
            self._layers / each.removeprefix("sha256:") for each in (layer_id, chain_id)
        )
        fresh = self._links / f"new-{secrets.token_hex(4)}"
        fresh.symlink_to(f"../{after.name}/diff")
        self._trash.discard(after)
        with self._rename_lock:
            before.rename(after)
            fresh.rename(self._links / link)


def _forget_volatile(tree: Path) -> None:
    """Remove the mark by which the kernel refuses to mount a tree a second time."""
    mark = tree / "work" / "work" / "incompat" / "volatile"
    if mark.exists():
        (mark / "dirty").unlink(missing_ok=True)
        mark.rmdir()
