"""Serve LLBBridge's `ReadFile` and `StatFile` from a fetched remote source."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from engine.adapters.openat2 import open_in_root
from engine.builder.buildkit.file_modes import to_go_mode
from protos.buildkit.files_pb2 import Stat
from skep.api.errors import InvalidArgument, NotFound

_MAX_READ_BYTES = 15 << 20  # clients accept messages of 16 MiB


@dataclass(frozen=True, slots=True)
class ReadableRef:
    """The directory of a fetched Git or HTTP source, which the client can read by its ref.

    If `name` is set, the directory holds a single downloaded file, and the client requests that
    file under this name.
    """

    root: Path
    name: str = ""

    def stat(self, path: str) -> Stat:
        """Return a file's metadata. Errors: NotFound."""
        with self._open(path) as fd:
            file_stat = os.fstat(fd)
        return Stat(
            path=os.fsencode(os.path.basename(path)),
            mode=to_go_mode(file_stat.st_mode),
            size=file_stat.st_size,
            modTime=file_stat.st_mtime_ns,
        )

    def read(self, path: str, offset: int, length: int) -> bytes:
        """Read part of a file; a length of 0 reads to the end.

        Errors:  NotFound, InvalidArgument (not a regular file, or too large for a message).
        """
        with self._open(path) as fd:
            file_stat = os.fstat(fd)
            if not stat.S_ISREG(file_stat.st_mode):
                raise InvalidArgument(f"{path[:200]} is not a regular file")
            remaining = max(file_stat.st_size - offset, 0)
            if (size := min(length or remaining, remaining)) > _MAX_READ_BYTES:
                raise InvalidArgument(f"{path[:200]} is larger than {_MAX_READ_BYTES} bytes")
            with open(f"/proc/self/fd/{fd}", "rb") as file:
                return os.pread(file.fileno(), size, offset)

    @contextmanager
    def _open(self, path: str) -> Iterator[int]:
        """Yield an O_PATH descriptor, which is safe to open even for a device node."""
        if self.name and path.strip("/") == self.name:
            [path] = os.listdir(self.root)
        root_fd = os.open(self.root, os.O_PATH | os.O_DIRECTORY)
        try:
            fd = open_in_root(root_fd, path, os.O_PATH)
        except (OSError, ValueError) as error:
            raise NotFound(f"open {path[:200]}: no such file or directory") from error
        finally:
            os.close(root_fd)
        try:
            yield fd
        finally:
            os.close(fd)
