"""Files from elsewhere that a client reads one by one."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from api.errors import InvalidArgument, NotFound
from engine.adapters.openat2 import open_in_root
from engine.builder.buildkit.file_modes import to_go
from protos.buildkit.files_pb2 import Stat

_LIMIT_BYTES = 15 << 20  # clients take messages of 16 MiB

Found = TypeVar("Found")


@dataclass(frozen=True, slots=True)
class LookedInto:
    """A directory. With a `name` it has one file, which the client calls so."""

    root: Path
    name: str = ""

    def stat(self, path: str) -> Stat:
        """Return what a file is. Errors: NotFound."""

        def tell(opened: int) -> Stat:
            found = os.fstat(opened)
            return Stat(
                path=os.fsencode(os.path.basename(path)),
                mode=to_go(found.st_mode),
                size=found.st_size,
                modTime=found.st_mtime_ns,
            )

        return self._with(path, os.O_PATH, tell)

    def read(self, path: str, offset: int, length: int) -> bytes:
        """Return a part of a file, with length 0 all from the offset on.

        Errors:  NotFound, InvalidArgument (a folder, or too much for a message).
        """

        def read(opened: int) -> bytes:
            found = os.fstat(opened)
            if not stat.S_ISREG(found.st_mode):
                raise InvalidArgument(f"{path[:200]} is no file")
            left = max(found.st_size - offset, 0)
            if (size := min(length or left, left)) > _LIMIT_BYTES:
                raise InvalidArgument(f"{path[:200]} is larger than {_LIMIT_BYTES} bytes")
            return os.pread(opened, size, offset)

        return self._with(path, os.O_RDONLY | os.O_NONBLOCK, read)

    def _with(self, path: str, flags: int, use: Callable[[int], Found]) -> Found:
        if self.name and path.strip("/") == self.name:
            [path] = os.listdir(self.root)
        top = os.open(self.root, os.O_PATH | os.O_DIRECTORY)
        try:
            opened = open_in_root(top, path, flags)
        except (OSError, ValueError) as error:
            raise NotFound(f"open {path[:200]}: no such file or directory") from error
        finally:
            os.close(top)
        try:
            return use(opened)
        finally:
            os.close(opened)
