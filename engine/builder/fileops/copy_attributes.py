"""Set the owner, mode, times and extended attributes of the files that COPY creates."""

from __future__ import annotations

import os
import stat

from engine.builder.fileops.core.chmod import ChmodSpec
from engine.builder.fileops.xattrs import CAPABILITY_XATTR, read_xattrs, set_xattr
from engine.core.file_capabilities import capability_to_host
from engine.core.id_maps import IdMaps

TYPE_CHECKING = False  # importing typing would slow down the worker process


class CopyAttributes:
    """The owner and mode of copied files; None keeps the value of the source file.

    With `id_maps`, an owner that has no mapping in the user namespace is replaced by the
    namespace's root user.
    """

    __slots__ = ("_id_maps", "_mode", "_owner", "preserves_all")

    def __init__(
        self, owner: tuple[int, int] | None, mode: ChmodSpec | None, id_maps: IdMaps | None
    ) -> None:
        self._owner = owner
        self._mode = mode
        self._id_maps = id_maps
        self.preserves_all = owner is None and mode is None and id_maps is None

    @property
    def new_directory_owner(self) -> tuple[int, int]:
        """The owner of directories that are created for the destination."""
        return self._owner or (self._id_maps.root if self._id_maps else (0, 0))

    @property
    def inherits_group(self) -> bool:
        """Whether newly created directories inherit the group of a setgid parent."""
        return self._owner is None

    def owner(self, stats: os.stat_result) -> tuple[int, int]:
        """Return the owner of a copy."""
        owner = stats.st_uid, stats.st_gid
        if self._owner is not None:
            return self._owner
        if self._id_maps and None in {
            self._id_maps.users.to_container(owner[0]),
            self._id_maps.groups.to_container(owner[1]),
        }:
            return self._id_maps.root
        return owner

    def mode(self, stats: os.stat_result) -> int:
        """Return the permission bits of a copy."""
        mode = stat.S_IMODE(stats.st_mode)
        if self._mode is None or stat.S_ISLNK(stats.st_mode):
            return mode
        return self._mode.apply(mode, is_directory=stat.S_ISDIR(stats.st_mode))

    def is_preserved(self, stats: os.stat_result) -> bool:
        """Return whether a copy keeps the owner and mode of its source."""
        keeps_owner = self.owner(stats) == (stats.st_uid, stats.st_gid)
        return keeps_owner and self.mode(stats) == stat.S_IMODE(stats.st_mode)

    def apply(self, source: int, target: int, stats: os.stat_result) -> None:
        """Set the owner, extended attributes, mode and times of an open copy.

        The order matters: changing the owner clears file capabilities (an xattr) and setuid.
        """
        os.fchown(target, *self.owner(stats))
        for name, value in read_xattrs(source).items():
            if name == CAPABILITY_XATTR and self._id_maps:
                value = capability_to_host(value, self._id_maps.root[0])  # noqa: PLW2901
            set_xattr(target, name, value)
        os.fchmod(target, self.mode(stats))
        os.utime(target, ns=(stats.st_atime_ns, stats.st_mtime_ns))


def get_times(stats: os.stat_result) -> tuple[int, int]:
    """Return the access and modification times, as `os.utime` takes them."""
    return stats.st_atime_ns, stats.st_mtime_ns
