"""The overlayfs snapshotter: layers and containers' root filesystems.

<data root>/layers/<chain hex>/
    diff              the layer's files
    link              the layer's short name, called a "link" here and in Docker's overlay2 driver
    unlisted          its implicit directories; see implicit_directories.py
<data root>/layers/l/<short name>
                      a symlink to the layer's `diff`, which keeps the `lowerdir` option short
<data root>/roots/<container id>/
    upper, work, merged   the directories of the container's overlay mount
    layers            the short names of its lower layers, top first
    views             the short names of the layers used by its `--mount type=image` mounts
    diff, mount-id    see rootfs_directory.py
<data root>/{layers,roots}/new-*
                      staging directories, which are renamed when they are complete
<data root>/trash/    files being deleted

With `userns-remap`, files in these directories are owned by host ids. The remapped root user can
traverse down to a container's rootfs, but cannot read or modify the directories above it.
"""

from __future__ import annotations

import asyncio
import errno
import os
import secrets
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from threading import Lock
from typing import TypeVar, TypeVarTuple

import structlog

from engine.adapters.filesystems import set_topdir_flag
from engine.adapters.mounts import detach, unshare_mounts, unshare_working_directory
from engine.adapters.own_thread import run_in_new_thread
from engine.adapters.trash import Trash
from engine.core.id_maps import IdMaps
from engine.images.adapters import rootfs_directory
from engine.images.adapters.disk_usage import measure_writable_layer
from engine.images.adapters.implicit_directories import has_inherited_attributes, inherit_attributes
from engine.images.adapters.rootfs_directory import allow_traversal, stage_rootfs
from engine.images.adapters.unpack_process import UnpackPool
from engine.images.core.image_config import chain_id
from engine.images.ports import Layer
from skep.api.errors import Internal, InvalidArgument, NoSpaceLeft, NotFound, SkepError
from skep.process.atomic_files import fsync_paths, replace_file
from skep.process.linux import IS_ROOTLESS, MS_RDONLY, ROOTLESS_OVERLAY_OPTIONS, mount
from skep.process.tasks import run_to_completion

log = structlog.get_logger(__name__)

Args = TypeVarTuple("Args")
Result = TypeVar("Result")

_MOUNT_OPTIONS = {"index": "off", "metacopy": "off", "redirect_dir": "off"}
_MODULE_PARAMETERS = Path("/sys/module/overlay/parameters")
_MAX_THREADS = 4
_DOCKERENV = ".dockerenv"
_STAGING_PREFIX = "new-"


class OverlaySnapshotter:
    """Implements `Snapshotter`.

    Worker threads run in the `layers` directory, so that mount options can use relative paths.
    """

    def __init__(self, data_root: Path, ids: IdMaps | None = None) -> None:
        self._owner = ids.root if ids else (0, 0)
        self._layers = data_root / "layers"
        self._links = self._layers / "l"
        self._roots = data_root / "roots"
        for directory in (self._layers, self._links, self._roots):
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            set_topdir_flag(directory)
        allow_traversal(self._roots, self._owner)
        self._trash = Trash(data_root / "trash")
        self._unpack_pool = UnpackPool(ids)
        self._executor = ThreadPoolExecutor(_MAX_THREADS, "overlay", self._init_thread)
        self._options = "".join(
            f",{name}={value}"
            for name, value in _MOUNT_OPTIONS.items()
            if (_MODULE_PARAMETERS / name).exists()
        )
        if IS_ROOTLESS:
            self._options = ROOTLESS_OVERLAY_OPTIONS
        # Held while a mount resolves the layer symlinks, because the builder renames layers.
        self._rename_lock = Lock()
        self._inherit_lock = Lock()
        self._links_awaiting_attributes: set[str] = set()
        self._link_by_chain = self._read_layers()
        self._rootfs_links = self._read_rootfs_links()
        self._view_links = {
            container_id: _read_links(self._roots / container_id / "views")
            for container_id in self._rootfs_links
        }

    def has_layer(self, chain_id: str) -> bool:
        """Return whether a layer is unpacked."""
        return chain_id in self._link_by_chain

    def layers(self) -> set[str]:
        """Return the chain ids of all unpacked layers."""
        return set(self._link_by_chain)

    async def unpack(
        self,
        parent: str | None,
        blob: Path,
        *,
        diff_id: str | None = None,
        progress: Callable[[int], None] | None = None,
    ) -> Layer:
        """Unpack a blob in a worker process, and commit the layer atomically."""
        staging = new_staging_path(self._layers)
        try:
            await self._run(_create_staging, staging, self._owner)
            unpacked = await self._unpack_pool.unpack(
                blob, staging / "diff", has_parent=parent is not None, progress=progress
            )
            _check_diff_id(diff_id, unpacked.diff_id)
            chain = chain_id(parent, unpacked.diff_id)
            self._link_by_chain[chain] = await self._run(self._commit, staging, chain)
        except BaseException:
            await run_to_completion(self._run(self._trash.discard, staging))
            raise
        return Layer(unpacked.diff_id, chain, unpacked.size)

    async def remove_layer(self, chain_id: str) -> bool:
        """Delete a layer unless a container's rootfs uses it; return whether it was deleted."""
        link = self._link_by_chain.get(chain_id)
        if link is None or any(
            link in links
            for by_container in (self._rootfs_links, self._view_links)
            for links in by_container.values()
        ):
            return False
        del self._link_by_chain[chain_id]
        await self._run(self._delete_layer, chain_id, link)
        return True

    async def prepare(self, container_id: str, chain_ids: Sequence[str]) -> None:
        """Create a rootfs with an empty writable layer; `chain_ids` start with the base layer."""
        links = [self._get_link(chain) for chain in reversed(chain_ids)]
        await self._prepare(container_id, links, [_DOCKERENV], durable=True)

    async def mount(self, container_id: str, mount_label: str = "") -> Path:
        """Mount a rootfs, with an optional SELinux label, and return its path. Idempotent."""
        try:
            await self._inherit_attributes(self._rootfs_links.get(container_id, ()))
        except SkepError as error:  # not fatal: only implicit directories' attributes are affected
            log.warning("layers.not_settled", container_id=container_id, reason=error.message)
        await self._run(self._mount, container_id, mount_label)
        return self.root(container_id)

    async def hold(self, container_id: str, chain_ids: Sequence[str]) -> None:
        """Protect the layers of a container's image mounts from deletion.

        The protection lasts until the container's rootfs is removed.
        """
        links = [self._get_link(chain) for chain in chain_ids]
        self._view_links[container_id] = links
        views_file = self._roots / container_id / "views"
        await self._run(replace_file, views_file, "\n".join(links).encode())

    async def mount_view(
        self, chain_ids: Sequence[str], target: Path, mount_label: str = ""
    ) -> None:
        """Mount layers read-only on an empty directory; `chain_ids` start with the base layer.

        Errors:  NotFound.
        """
        links = [self._get_link(chain_id) for chain_id in reversed(chain_ids)]
        await self._inherit_attributes(links)
        await self._run(self._mount_view, links, target, mount_label)

    async def unmount(self, container_id: str) -> None:
        """Unmount a container's rootfs, if it is mounted."""
        await self._run(detach, self.root(container_id))

    async def remove(self, container_id: str) -> None:
        """Unmount a container's rootfs and delete its writable layer, if it exists."""
        await self._run(self._delete_rootfs, container_id)
        self._rootfs_links.pop(container_id, None)
        self._view_links.pop(container_id, None)

    def root(self, container_id: str) -> Path:
        """Return the path where `mount` mounts the rootfs."""
        return self._roots / container_id / "merged"

    def driver_data(self, container_id: str, chain_ids: Sequence[str]) -> dict[str, str]:
        """Return the LowerDir, MergedDir, UpperDir and WorkDir paths for `docker inspect`."""
        # Use plain strings: pathlib would account for a fifth of the time of an inspect call.
        layers, directory = str(self._layers), f"{self._roots}/{container_id}"
        names = [chain.removeprefix("sha256:") for chain in reversed(chain_ids)]
        return {
            "LowerDir": ":".join([f"{layers}/{name}/diff" for name in names]),
            "MergedDir": f"{directory}/merged",
            "UpperDir": rootfs_directory.get_upper_dir(directory),
            "WorkDir": f"{directory}/work",
        }

    def rootfs_paths(self, container_id: str, chain_ids: Sequence[str]) -> tuple[Path, list[Path]]:
        """Return the writable layer's directory, and the lower layers' directories, top first."""
        upper = Path(rootfs_directory.get_upper_dir(f"{self._roots}/{container_id}"))
        return upper, [self.layer_path(chain) for chain in reversed(chain_ids)]

    def layer_path(self, chain_id: str) -> Path:
        """Return the directory with a layer's files."""
        return self._layers / chain_id.removeprefix("sha256:") / "diff"

    async def usage(self, container_id: str) -> int:
        """Return the size of the writable layer in bytes."""
        return await self._run(measure_writable_layer, self._roots / container_id / "upper")

    def container_ids(self) -> set[str]:
        """Return the containers that have a writable layer on disk."""
        return set(self._rootfs_links)

    async def sweep(self, keep: set[str]) -> None:
        """Delete staging directories, and every layer that is neither in `keep` nor in use."""
        await self._run(self._sweep_staging)
        await self._run(self._add_overlay2_paths, self.container_ids())
        for chain in self.layers() - keep:
            await self.remove_layer(chain)

    def close(self) -> None:
        """Stop the threads; existing mounts are left in place."""
        self._trash.close()
        self._executor.shutdown(wait=False, cancel_futures=True)

    async def _prepare(
        self,
        rootfs_id: str,
        links: list[str],
        marker_files: Sequence[str],
        *,
        durable: bool = False,
    ) -> None:
        self._rootfs_links[rootfs_id] = links
        try:
            await self._inherit_attributes(links)
            await self._run(self._create_rootfs, rootfs_id, links, marker_files, durable)
        except BaseException:
            await run_to_completion(self.remove(rootfs_id))
            raise

    async def _run(self, work: Callable[[*Args], Result], *args: *Args) -> Result:
        """Run blocking work in the executor. Errors: Internal, with the kernel's message."""
        loop = asyncio.get_running_loop()
        with _translate_errors():
            # A thread cannot be cancelled, and the caller's cleanup must not race with it.
            return await run_to_completion(loop.run_in_executor(self._executor, work, *args))

    async def _inherit_attributes(self, links: Sequence[str]) -> None:
        """Set the attributes of implicit directories; `links` start with the top layer."""
        if not self._links_awaiting_attributes.isdisjoint(links):
            with _translate_errors():
                await run_in_new_thread(partial(self._inherit_attributes_blocking, links))

    def _inherit_attributes_blocking(self, links: Sequence[str]) -> None:
        """Set the attributes layer by layer, from the base up, in a private mount namespace."""
        with self._inherit_lock:
            if self._links_awaiting_attributes.isdisjoint(links):
                return  # another thread has already processed these layers
            self._init_thread()
            unshare_mounts()
            for index in reversed(range(len(links))):
                if links[index] in self._links_awaiting_attributes:
                    lower_links = links[index + 1 :]
                    self._mount_view(lower_links, self._roots)
                    layer = (self._links / links[index]).resolve().parent
                    inherit_attributes(layer, self._roots if lower_links else None, self._owner)
                    detach(self._roots)
                    self._links_awaiting_attributes.discard(links[index])

    def _init_thread(self) -> None:
        unshare_working_directory()
        os.chdir(self._layers)

    def _read_layers(self) -> dict[str, str]:
        links: dict[str, str] = {}
        for directory in self._layers.iterdir():
            if len(directory.name) == 64 and (directory / "link").is_file():
                link = (directory / "link").read_text()
                if not link:  # a power failure left the layer incomplete
                    log.warning("storage.layer_incomplete", path=str(directory))
                    self._trash.discard(directory)
                    continue
                links[f"sha256:{directory.name}"] = link
                if not has_inherited_attributes(directory):
                    self._links_awaiting_attributes.add(link)
        return links

    def _read_rootfs_links(self) -> dict[str, list[str]]:
        """Return each container's layer links; skip directories without a `layers` file."""
        links: dict[str, list[str]] = {}
        for directory in self._roots.iterdir():
            if directory.name.startswith(_STAGING_PREFIX):
                continue
            if (directory / "layers").is_file():
                links[directory.name] = _read_links(directory / "layers")
            else:
                log.warning("storage.tree_without_layers", path=str(directory))
        return links

    def _commit(self, staging: Path, chain: str) -> str:
        layer_dir = self._layers / chain.removeprefix("sha256:")
        while True:
            link = secrets.token_hex(4)
            try:
                (self._links / link).symlink_to(f"../{layer_dir.name}/diff")
                break
            except FileExistsError:
                continue
        (staging / "link").write_text(link)
        self._trash.discard(layer_dir)
        staging.rename(layer_dir)
        if not has_inherited_attributes(layer_dir):
            self._links_awaiting_attributes.add(link)
        return link

    def _delete_layer(self, chain: str, link: str) -> None:
        self._trash.discard(self._layers / chain.removeprefix("sha256:"))
        (self._links / link).unlink(missing_ok=True)

    def _create_rootfs(
        self, container_id: str, links: Sequence[str], marker_files: Sequence[str], durable: bool
    ) -> None:
        staging = new_staging_path(self._roots)
        try:
            stage_rootfs(staging, links, marker_files, self._owner)
            if _DOCKERENV in marker_files:  # a container's rootfs, not a build step's
                rootfs_directory.add_overlay2_layout(staging, container_id)
            if durable:
                fsync_paths(staging / "layers", staging)
            staging.rename(self._roots / container_id)
            if durable:  # a container without a rootfs would be removed at startup
                fsync_paths(self._roots)
        except OSError:
            self._trash.discard(staging)
            raise

    def _mount(self, container_id: str, mount_label: str) -> None:
        directory = self._roots / container_id
        merged = directory / "merged"
        if merged.stat().st_dev != directory.stat().st_dev:
            return  # already mounted
        links = self._rootfs_links.get(container_id)
        if links is None:
            raise NotFound(f"container {container_id} has no writable layer")
        lower = ":".join(f"l/{link}" for link in links) or self._ensure_empty_layer()
        base = f"../roots/{container_id}"
        data = f"lowerdir={lower},upperdir={base}/upper,workdir={base}/work{self._options}"
        with self._rename_lock:
            try:
                mount("overlay", merged, "overlay", 0, data + _format_context(mount_label))
            except OSError as error:
                if error.errno != errno.EINVAL:
                    raise
                raise Internal(
                    f"overlay storage: {error}. The data root {self._roots.parent} must be on a "
                    "local file system such as ext4 or XFS, not on NFS or on another overlay; "
                    "`dmesg` has the kernel's reason"
                ) from error

    def _get_link(self, chain_id: str) -> str:
        if chain_id not in self._link_by_chain:
            raise NotFound(f"layer {chain_id} does not exist")
        return self._link_by_chain[chain_id]

    def _mount_view(self, links: Sequence[str], target: Path, mount_label: str = "") -> None:
        # Without an upper directory, overlayfs requires at least two lower directories.
        lower = ":".join([*(f"l/{link}" for link in links), self._ensure_empty_layer()])
        if links:
            data = f"lowerdir={lower}{self._options}{_format_context(mount_label)}"
            with self._rename_lock:
                mount("overlay", target, "overlay", MS_RDONLY, data)

    def _ensure_empty_layer(self) -> str:
        empty = self._layers / "empty"
        # Concurrent build steps may race to create it.
        empty.mkdir(mode=0o755, exist_ok=True)
        os.chown(empty, *self._owner)
        return "empty"

    def _delete_rootfs(self, container_id: str) -> None:
        detach(self.root(container_id))
        self._trash.discard(self._roots / container_id)

    def _sweep_staging(self) -> None:
        self._trash.sweep()
        self._repair_links()
        for path in (*self._layers.iterdir(), *self._roots.iterdir()):
            if path.name.startswith(_STAGING_PREFIX):
                self._trash.discard(path)
        for link in self._links.iterdir():
            if not link.exists():
                link.unlink()

    def _add_overlay2_paths(self, container_ids: set[str]) -> None:
        try:
            rootfs_directory.create_overlay2_symlinks(self._roots)
            for container_id in container_ids:
                rootfs_directory.backfill_overlay2_layout(self._roots / container_id)
        except OSError as error:  # the daemon must start on a full disk too
            log.warning("storage.docker_paths_missing", reason=str(error))

    def _repair_links(self) -> None:
        """Repair the links of layers after an interrupted rename."""
        for chain, link in self._link_by_chain.items():
            if not (self._links / link).exists():
                (self._links / link).unlink(missing_ok=True)
                (self._links / link).symlink_to(f"../{chain.removeprefix('sha256:')}/diff")


@contextmanager
def _translate_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno in {errno.ENOSPC, errno.EDQUOT}:
            raise NoSpaceLeft(str(error.filename)) from error
        raise Internal(f"overlay storage: {error}") from error


def _format_context(mount_label: str) -> str:
    """Return the mount option that gives all files one SELinux label."""
    return f',context="{mount_label}"' if mount_label else ""


def _read_links(file: Path) -> list[str]:
    return file.read_text().split() if file.is_file() else []


def new_staging_path(directory: Path) -> Path:
    """Return a new path for an unfinished directory, which `sweep` deletes after a crash."""
    return directory / f"{_STAGING_PREFIX}{secrets.token_hex(8)}"


def _create_staging(staging: Path, owner: tuple[int, int]) -> None:
    staging.mkdir(mode=0o700)
    diff = staging / "diff"
    diff.mkdir()
    diff.chmod(0o755)
    os.chown(diff, *owner)


def _check_diff_id(expected: str | None, actual: str) -> None:
    if expected not in {None, actual}:
        raise InvalidArgument(
            f"wrong diff id calculated on extraction: expected {expected}, got {actual}"
        )
