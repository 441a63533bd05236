"""Read and write a container's rootfs as tar archives, for cp, export, diff and commit."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from engine.core.id_maps import IdMaps


class RunningRootfs(Struct, frozen=True):
    """The rootfs of a running container, as seen from its mount namespace.

    `root` is its path on the host. `hidden` lists the virtual file systems to skip, such as /proc.
    If it has a user namespace, `ids` holds the id maps, and archives use the container's ids.
    """

    pid: int
    root: Path
    hidden: Sequence[str] = ()
    ids: IdMaps | None = None


@dataclass(frozen=True, slots=True)
class BindMount:
    """A stopped container's bind mount: its source on the host and its path in the container."""

    source: str
    destination: str
    read_only: bool = False


class StoppedRootfs(Struct, frozen=True):
    """The mounted rootfs of a stopped container.

    `binds` lists its bind mounts, ordered so that a parent directory precedes its children.

    For `ids`, see `RunningRootfs`.
    """

    root: Path
    binds: Sequence[BindMount] = ()
    read_only: bool = False
    ids: IdMaps | None = None


RootfsView = RunningRootfs | StoppedRootfs


class FileInfo(Struct, frozen=True):
    """The lstat result of a path.

    For a symlink, `link_target` is the resolved target inside the container.
    """

    size: int
    mode: int
    mtime_ns: int
    link_target: str = ""


class ExtractRequest(Struct, frozen=True):
    """Where and how to extract a tar; `path` is an absolute directory in the container.

    `no_overwrite_dir_non_dir` forbids replacing a directory with a file, or the reverse. `owner`
    (uid, gid) overrides the owners in the tar.
    """

    path: str
    no_overwrite_dir_non_dir: bool = False
    owner: tuple[int, int] | None = None


class LayerPaths(Struct, frozen=True):
    """A writable layer, and its lower layers, top first.

    `placeholders` are mount points that the engine created, which do not count as changes. For
    `ids`, see `RunningRootfs`.
    """

    upper: Path
    lowers: Sequence[Path]
    placeholders: Sequence[str] = ()
    ids: IdMaps | None = None


class FileChange(Struct, frozen=True):
    """A path that differs from the image; `kind` is 0 (modified), 1 (added) or 2 (deleted)."""

    path: str
    kind: int


class ByteStream(Protocol):
    """A stream of bytes; close it to stop early."""

    def __aiter__(self) -> AsyncIterator[bytes]:
        """Return the iterator itself."""

    async def __anext__(self) -> bytes:
        """Return the next chunk. Errors: StopAsyncIteration at the end, Internal."""

    async def aclose(self) -> None:
        """Stop the producer, if the stream has not been read to its end."""


class Archiver(Protocol):
    """Reads and writes a rootfs without ever accessing a file outside it."""

    async def stat(self, view: RootfsView, path: str) -> FileInfo:
        """Stat an absolute path, without following a final symlink.

        Errors:  PathNotFound, NotADirectoryPath, Conflict (the container exited).
        """

    async def pack(self, view: RootfsView, path: str, name: str) -> tuple[FileInfo, ByteStream]:
        """Return a path's stat result, and a tar of it whose entries start with `name`.

        Errors:  as `stat`; the stream raises Internal if a later read fails.
        """

    async def pack_rootfs(self, view: RootfsView) -> ByteStream:
        """Return a tar of the whole rootfs."""

    async def extract(
        self, view: RootfsView, request: ExtractRequest, chunks: AsyncIterator[bytes]
    ) -> None:
        """Extract a plain or compressed tar as it arrives.

        Errors:  PathNotFound, InvalidArgument (not a directory, bad tar), TargetReadOnly, Internal.
        """

    async def changes(self, layers: LayerPaths) -> list[FileChange]:
        """Return the writable layer's changes (`docker diff`); parents precede their children."""

    async def write_changes(self, layers: LayerPaths, file: int) -> None:
        """Write the changes to the file descriptor `file` as an OCI layer tar, with whiteouts.

        Errors:  NoSpaceLeft, Internal.
        """
