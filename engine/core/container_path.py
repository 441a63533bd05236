"""Normalize the container paths of `docker cp`, and encode X-Docker-Container-Path-Stat."""

from __future__ import annotations

import base64
import posixpath
import stat

import msgspec
from msgspec import Struct

from engine.core.timestamps import format_utc
from skep.api.errors import Forbidden, InvalidArgument, NotFound

# The bits of Go's os.FileMode.
_DIRECTORY, _SYMLINK, _DEVICE, _PIPE, _SOCKET = 1 << 31, 1 << 27, 1 << 26, 1 << 25, 1 << 24
_SETUID, _SETGID, _CHAR_DEVICE, _STICKY = 1 << 23, 1 << 22, 1 << 21, 1 << 20
_FILE_TYPE_BITS = {
    stat.S_IFDIR: _DIRECTORY,
    stat.S_IFLNK: _SYMLINK,
    stat.S_IFBLK: _DEVICE,
    stat.S_IFCHR: _DEVICE | _CHAR_DEVICE,
    stat.S_IFIFO: _PIPE,
    stat.S_IFSOCK: _SOCKET,
}
_SPECIAL_BITS = ((stat.S_ISUID, _SETUID), (stat.S_ISGID, _SETGID), (stat.S_ISVTX, _STICKY))


class PathNotFound(NotFound):
    """The path does not exist in the rootfs."""

    def __init__(self, path: str) -> None:
        super().__init__(f"Could not find the file {path}")


class ContainerPathNotFound(NotFound):
    """The path does not exist in the container."""

    def __init__(self, path: str, container: str) -> None:
        super().__init__(f"Could not find the file {path} in container {container}")


class NotADirectoryPath(InvalidArgument):
    """An intermediate component of the path is not a directory."""

    def __init__(self, path: str) -> None:
        super().__init__(f"{path}: not a directory")


class TargetReadOnly(Forbidden):
    """The destination is read-only. For the rootfs, callers raise `RootfsReadOnly` instead."""

    def __init__(self) -> None:
        super().__init__("mounted volume is marked read-only")


class RootfsReadOnly(Forbidden):
    """The container's rootfs is read-only."""

    def __init__(self) -> None:
        super().__init__("container rootfs is marked read-only")


class PathStat(Struct, frozen=True):
    """The content of the header X-Docker-Container-Path-Stat."""

    name: str
    size: int
    mode: int
    mtime: str
    linkTarget: str  # noqa: N815  (the API's spelling)


def absolute_path(path: str) -> str:
    """Return the normalized absolute path, preserving a trailing `/` or `/.`.

    Errors:  InvalidArgument if it is empty or contains a NUL byte.
    """
    if not path:
        raise InvalidArgument("missing parameter in request: path")
    if "\0" in path:
        raise InvalidArgument("a path cannot contain a NUL character")
    cleaned = "/" + posixpath.normpath("/" + path).lstrip("/")
    if path.rstrip("/").rpartition("/")[2] == ".":
        return posixpath.join(cleaned, ".")
    if path.endswith("/"):
        return posixpath.join(cleaned, "")
    return cleaned


def base_name(path: str) -> str:
    """Return the last component of an absolute path, which prefixes the tar entry names."""
    return path.rstrip("/").rpartition("/")[2] or "/"


def to_go_file_mode(mode: int) -> int:
    """Return st_mode as Go's os.FileMode, which the API uses."""
    bits = mode & 0o777 | _FILE_TYPE_BITS.get(stat.S_IFMT(mode), 0)
    for posix_bit, go_bit in _SPECIAL_BITS:
        if mode & posix_bit:
            bits |= go_bit
    return bits


def encode_stat_header(name: str, size: int, mode: int, mtime_ns: int, link_target: str) -> str:
    """Return the header's value, which is base64-encoded JSON. `mode` is a POSIX `st_mode`."""
    path_stat = PathStat(name, size, to_go_file_mode(mode), f"{format_utc(mtime_ns)}Z", link_target)
    return base64.b64encode(msgspec.json.encode(path_stat)).decode()
