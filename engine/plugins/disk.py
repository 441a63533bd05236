"""The files of managed plugins. Each change is committed by a single atomic rename.

<data root>/plugins/<id>/
    plugin.json        the record
    content-*/         blobs, layers and root filesystem of one version; see content.py
    propagated-mount/  preserved across upgrades
    plugin.log         the plugin's output
<data root>/plugins/staging/
                       unfinished installations and removals, deleted at startup
<exec root>/managed/   bundles, sockets, and the index of enabled plugins
"""

from __future__ import annotations

import errno
import os
import secrets
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, TypeVar, TypeVarTuple

import msgspec
import structlog

from engine.adapters.filesystems import sync_filesystems
from engine.adapters.mounts import detach
from engine.adapters.trash import delete_tree_best_effort
from engine.adapters.volume_mount import list_mount_points
from engine.images.adapters.rootfs_directory import allow_traversal
from engine.plugins.core.record import PluginPaths, PluginRecord, resolve_host_path
from skep.api.errors import Internal, NoSpaceLeft
from skep.api.ids import short_id
from skep.api.plugins.discovery import INDEX_FILE, ManagedAddress
from skep.process import linux
from skep.process.atomic_files import fsync_paths, replace_file
from skep.process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

T = TypeVar("T")
Args = TypeVarTuple("Args")

ROOTFS_ID: Final = "plugin"
_RECORD: Final = "plugin.json"
_CONTENT_PREFIX: Final = "content-"


async def run_on_disk(work: Callable[[*Args], T], *args: *Args) -> T:
    """Run blocking work in a thread. Errors: NoSpaceLeft or Internal for an OSError."""
    try:
        return await finish_in_thread(work, *args)
    except OSError as error:
        if error.errno in {errno.ENOSPC, errno.EDQUOT}:
            raise NoSpaceLeft("plugin storage") from error
        raise Internal(f"plugin storage: {error}") from error


class PluginDisk:
    """The directories of plugins. All methods but `locate` block, and raise OSError.

    `owner` is the uid and gid of the containers' root user, which needs access to the volumes in a
    plugin's propagated mount.
    """

    def __init__(self, data_root: Path, exec_root: Path, owner: tuple[int, int] = (0, 0)) -> None:
        self._root = data_root / "plugins"
        self._staging = self._root / "staging"
        self._index = exec_root / INDEX_FILE
        self._owner = owner
        self.run_directory = self._index.parent

    def locate(self, record: PluginRecord) -> PluginPaths:
        """Return a plugin's paths."""
        directory = self._root / record.id
        content = directory / record.content.directory
        return PluginPaths(
            directory=directory,
            content=content,
            rootfs=content / "roots" / ROOTFS_ID / "merged",
            propagated_mount=directory / "propagated-mount",
            log=directory / "plugin.log",
            socket=self.run_directory / short_id(record.id) / record.config.Interface.Socket,
        )

    def translate_path(self, record: PluginRecord, path: str) -> Path:
        """Translate a path inside a plugin to a host path."""
        return resolve_host_path(
            self.locate(record), record.config.PropagatedMount, path, _read_link
        )

    def load(self) -> list[PluginRecord]:
        """Read the records, and delete the leftovers of interrupted operations."""
        self.delete(self._staging)
        records = []
        for path in self._root.glob(f"*/{_RECORD}"):
            try:
                records.append(msgspec.json.decode(path.read_bytes(), type=PluginRecord))
            except (OSError, msgspec.MsgspecError, UnicodeError) as error:
                log.warning("plugin.record_unreadable", path=str(path), reason=str(error))
            else:
                self.delete_unused_content(records[-1])
        return records

    def create_staging(self) -> Path:
        """Return a new content directory, whose parent can become a plugin's directory."""
        token = secrets.token_hex(6)
        content = self._staging / token / f"{_CONTENT_PREFIX}{token}"
        for directory in (self._root, self._staging, content.parent, content):
            directory.mkdir(mode=0o700, exist_ok=True)
        for directory in (self._root, content.parent):
            allow_traversal(directory, self._owner)
        return content

    def add(self, record: PluginRecord, staged: Path) -> None:
        """Store a new plugin with its staged content."""
        replace_file(staged.parent / _RECORD, msgspec.json.encode(record))
        sync_filesystems(staged)
        staged.parent.rename(self.locate(record).directory)
        fsync_paths(self._root)

    def add_content(self, record: PluginRecord, staged: Path) -> None:
        """Move staged content next to a plugin's current content."""
        sync_filesystems(staged.rename(self.locate(record).directory / staged.name))

    def write(self, record: PluginRecord) -> None:
        """Replace a plugin's record."""
        replace_file(self.locate(record).directory / _RECORD, msgspec.json.encode(record))

    def remove(self, record: PluginRecord) -> None:
        """Delete a plugin's directory."""
        self._staging.mkdir(mode=0o700, exist_ok=True)
        removed = self.locate(record).directory.rename(self._staging / record.id)
        fsync_paths(self._root)
        self.delete(removed)

    def delete_unused_content(self, record: PluginRecord) -> None:
        """Delete all content directories except the record's current version."""
        paths = self.locate(record)
        for directory in set(paths.directory.glob(f"{_CONTENT_PREFIX}*")) - {paths.content}:
            self.delete(directory)

    def delete(self, directory: Path) -> None:
        """Unmount and delete a tree, never crossing a mount point. A failure is logged."""
        try:
            unmount_tree(directory)
            failure = delete_tree_best_effort(directory)
        except OSError as error:
            failure = error
        if failure is not None:
            log.warning("plugin.files_not_deleted", path=str(directory), reason=str(failure))

    def write_index(self, records: Iterable[PluginRecord]) -> None:
        """Publish the addresses of the enabled plugins, for `api.plugins.discovery`."""
        index = {
            name: ManagedAddress(
                Addr=f"unix://{self.locate(record).socket}", capabilities=record.capabilities
            )
            for record in records
            if record.is_enabled
            for name in record.aliases
        }
        self.run_directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        replace_file(self._index, msgspec.json.encode(index))


def _read_link(path: Path) -> str | None:
    try:
        return os.readlink(path)
    except OSError as error:
        # ENOTCONN indicates a dead FUSE mount. After any other error, the path might still be a
        # symlink, so the error is raised.
        if error.errno in {errno.EINVAL, errno.ENOENT, errno.ENOTDIR, errno.ENOTCONN}:
            return None
        raise


# The mount functions below block, and raise OSError.


def make_shared(directory: Path) -> None:
    """Make a directory a shared mount, so that the host sees the plugin's mounts in it."""
    directory.mkdir(mode=0o755, exist_ok=True)
    if directory.resolve() not in list_mount_points(directory.resolve()):
        linux.mount(str(directory), directory, None, linux.MS_BIND, None)
        # Leave the parent's peer group. Otherwise each new mount would also propagate to the
        # directory that this bind mount covers.
        linux.mount(None, directory, None, linux.MS_PRIVATE, None)
    linux.mount(None, directory, None, linux.MS_SHARED, None)


def detach_dead_mounts(directory: Path) -> None:
    """Detach a crashed plugin's dead FUSE mounts, which would block remounting after a restart."""
    for path in list_mount_points(directory.resolve(), "fuse"):
        try:
            os.statvfs(path)
        except OSError as error:
            if error.errno in {errno.ENOTCONN, errno.ECONNABORTED}:
                detach(path)


def unmount_tree(directory: Path) -> None:
    """Detach all mounts in a directory; fail if one remains."""
    while mounts := list_mount_points(directory.resolve()):
        # Detaching the outermost mount detaches its submounts, avoiding lookups in dead mounts.
        outermost = min(mounts)
        with suppress(OSError):  # the unmount must not propagate to a bind mount's source
            linux.mount(None, outermost, None, linux.MS_REC | linux.MS_PRIVATE, None)
        detach(outermost)
        if len(list_mount_points(directory.resolve())) >= len(mounts):
            raise OSError(errno.EBUSY, "cannot unmount", str(outermost))
