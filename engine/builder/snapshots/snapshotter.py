"""Snapshots of build steps: writable overlay mounts whose upper directories become layers.

<data root>/roots/<snapshot>/places   stubs for missing mount points, see mount_points.py
"""

from __future__ import annotations

import asyncio
import errno
import os
import secrets
from collections.abc import AsyncIterator, Sequence
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path

from msgspec import Struct

from engine.adapters.mounts import detach
from engine.builder.fileops.file_tree import NewLayer
from engine.builder.snapshots.mount_points import MountStub, create_mount_points
from engine.images.adapters.disk_usage import measure_usage
from engine.images.adapters.overlayfs import OverlaySnapshotter, new_staging_path
from skep.api.errors import InvalidArgument
from skep.process.linux import mount
from skep.process.tasks import run_to_completion
from skep.registry.core.manifest import MAX_LAYERS

_VOLATILE = ",volatile"


class DiskSpace(Struct, frozen=True):
    """The total and free bytes of a file system."""

    total_bytes: int
    free_bytes: int


class StepSnapshotter(OverlaySnapshotter):
    """The engine's snapshotter, extended with the operations that only builds need.

    A layer's name is its chain ID, or the ID given to `commit`. Snapshots are mounted `volatile`
    where the kernel supports it. That skips fsync: an interrupted build is rerun anyway.

    This is a subclass because builds, images and containers share one layer directory. A layer in
    use by any of them must not be removed, and a rename must not race with a mount, so they need
    one index of layers and one lock. This class therefore uses the protected members of its
    base class.
    """

    async def create_snapshot(
        self, snapshot_id: str, layers: Sequence[str], mount_points: Sequence[MountStub] = ()
    ) -> Path:
        """Create and mount an empty snapshot on top of `layers` (base first); return its root.

        Missing `mount_points` are created, but do not become part of the committed layer.

        Errors:  NotFound (a layer), InvalidArgument (too many layers), Internal, NoSpaceLeft.
        """
        links = await self._prepare_step(snapshot_id, layers)
        try:
            await self._run(self._mount_step, snapshot_id, links, mount_points)
        except BaseException:
            await self.discard(snapshot_id)
            raise
        return self.root(snapshot_id)

    async def create_unmounted(self, snapshot_id: str, layers: Sequence[str]) -> NewLayer:
        """Create a snapshot whose upper directory is written directly, without a mount.

        Only the lower layers are mounted, as a read-only view. The caller must `commit` or
        `discard` the snapshot.
        Errors:  see `create_snapshot`.
        """
        links = await self._prepare_step(snapshot_id, layers)
        lower = self.root(snapshot_id)
        try:
            await self._run(self._mount_view, links, lower)
        except BaseException:
            await self.discard(snapshot_id)
            raise
        return NewLayer(self._roots / snapshot_id / "upper", lower if links else None)

    async def create_over_directory(self, snapshot_id: str, directory: Path) -> Path:
        """Create and mount a snapshot over a host directory; return its root."""
        await self._prepare(snapshot_id, [], ())
        try:
            await self._run(self._mount_over, snapshot_id, directory)
        except BaseException:
            await self.discard(snapshot_id)
            raise
        return self.root(snapshot_id)

    async def commit(self, snapshot_id: str, layer_id: str) -> None:
        """Turn a snapshot into a layer by renaming its upper directory. Nothing is copied."""
        try:
            await self._run(self._commit_snapshot, snapshot_id, layer_id)
        except asyncio.CancelledError:
            await run_to_completion(self.remove_layer(layer_id))
            raise

    async def discard(self, snapshot_id: str) -> None:
        """Unmount and delete a snapshot, if it exists."""
        await self.remove(snapshot_id)

    async def rename_layer(self, layer_id: str, chain_id: str) -> None:
        """Rename a layer to its chain ID. Existing mounts stay valid.

        The old name is valid until the call returns, and the new one from then on.
        """
        await self._run(self._rename, layer_id, chain_id, self._get_link(layer_id))
        self._link_by_chain[chain_id] = self._link_by_chain.pop(layer_id)

    async def disk_space(self) -> DiskSpace:
        """Return the size and free space of the file system that holds the layers."""
        stats = await self._run(os.statvfs, self._layers)
        return DiskSpace(stats.f_blocks * stats.f_frsize, stats.f_bavail * stats.f_frsize)

    async def layer_usage(self, layer_id: str) -> int:
        """Return the total size of a layer's files, in bytes."""
        async with self.open_layers([layer_id]) as (path,):
            return await self._run(measure_usage, path)

    @asynccontextmanager
    async def open_layers(
        self, layers: Sequence[str], view: Path | None = None
    ) -> AsyncIterator[list[Path]]:
        """Yield the layer directories in order. The paths survive layer renames and removals.

        The paths refer to open file descriptors. If `view` is given, `layers` (base first) are also
        mounted at that path, and the caller must unmount it.

        Errors:  NotFound, Internal.
        """
        links, view_id = [self._get_link(layer) for layer in layers], secrets.token_hex(8)
        with ExitStack() as stack:
            self._view_links[view_id] = links
            stack.callback(self._view_links.pop, view_id)
            if view is not None:
                await self.mount_view(layers, view)
            yield await self._run(self._open_all, links, stack)

    def _open_all(self, links: Sequence[str], stack: ExitStack) -> list[Path]:
        paths = []
        with self._rename_lock:
            for link in links:
                fd = os.open(self._links / link, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
                stack.callback(os.close, fd)
                paths.append(Path(f"/proc/{os.getpid()}/fd/{fd}"))  # also valid in child processes
        return paths

    async def _prepare_step(self, snapshot_id: str, layers: Sequence[str]) -> list[str]:
        if len(layers) >= MAX_LAYERS:
            raise InvalidArgument("max depth exceeded")
        links = [self._get_link(layer) for layer in reversed(layers)]
        await self._prepare(snapshot_id, links, ())
        return links

    def _mount_step(
        self, snapshot_id: str, links: Sequence[str], mount_points: Sequence[MountStub]
    ) -> None:
        lower = [f"l/{link}" for link in links] or [self._ensure_empty_layer()]
        self._mount_volatile(snapshot_id, lower)
        snapshot_dir = self._roots / snapshot_id
        if mount_points and create_mount_points(
            snapshot_dir / "merged", snapshot_dir / "places", mount_points, self._owner
        ):
            detach(snapshot_dir / "merged")
            self._mount_volatile(snapshot_id, [f"../roots/{snapshot_id}/places", *lower])

    def _mount_over(self, snapshot_id: str, directory: Path) -> None:
        fd = os.open(directory, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            # Mount through /proc: the path may contain `,` or `:`, which separate mount options.
            self._mount_volatile(snapshot_id, [f"/proc/thread-self/fd/{fd}"])
        finally:
            os.close(fd)

    def _mount_volatile(self, snapshot_id: str, lower: Sequence[str]) -> None:
        snapshot_dir, base = self._roots / snapshot_id, f"../roots/{snapshot_id}"
        target = snapshot_dir / "merged"
        mount_options = f"lowerdir={':'.join(lower)},upperdir={base}/upper,workdir={base}/work"
        with self._rename_lock:
            try:
                _remove_volatile_marker(snapshot_dir)
                mount("overlay", target, "overlay", 0, mount_options + self._options + _VOLATILE)
            except OSError as error:
                if error.errno != errno.EINVAL:  # kernels before 5.10 reject `volatile`
                    raise
                mount("overlay", target, "overlay", 0, mount_options + self._options)

    def _commit_snapshot(self, snapshot_id: str, layer_id: str) -> None:
        snapshot_dir = self._roots / snapshot_id
        detach(snapshot_dir / "merged")
        staging = new_staging_path(self._layers)
        staging.mkdir(mode=0o700)
        # `unlisted` names the directories whose attributes must still be copied from lower layers.
        # It is empty, because overlayfs has already copied them up.
        (staging / "unlisted").touch()
        (snapshot_dir / "upper").rename(staging / "diff")
        try:
            self._link_by_chain[layer_id] = self._commit(staging, layer_id)
        except OSError:
            self._trash.discard(staging)
            raise
        self._trash.discard(snapshot_dir)
        self._rootfs_links.pop(snapshot_id, None)

    def _rename(self, layer_id: str, chain_id: str, link: str) -> None:
        old_path, new_path = (
            self._layers / name.removeprefix("sha256:") for name in (layer_id, chain_id)
        )
        new_link = self._links / f"new-{secrets.token_hex(4)}"
        new_link.symlink_to(f"../{new_path.name}/diff")
        self._trash.discard(new_path)
        with self._rename_lock:
            old_path.rename(new_path)
            new_link.rename(self._links / link)


def _remove_volatile_marker(snapshot_dir: Path) -> None:
    """Remove the marker that makes the kernel refuse a second mount of a volatile overlay."""
    marker = snapshot_dir / "work" / "work" / "incompat" / "volatile"
    if marker.exists():
        (marker / "dirty").unlink(missing_ok=True)
        marker.rmdir()
