"""Keep a listing on disk, since a volume may have millions of files."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from agent.data.copy.core.listing import Entry, parse_listing
from skep.api.errors import Internal, NoSpaceLeft, Unsupported
from skep.process.tasks import finish_in_thread

_MAX_BYTES: Final = 4 << 30
_CHUNK_BYTES: Final = 256 << 10


class ListingFile:
    """A listing in a file without a name. Iterate over it in a thread."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._size_bytes = 0

    async def append(self, data: bytes) -> None:
        """Add a part of the listing. Errors: Unsupported, NoSpaceLeft."""
        if self._size_bytes + len(data) > _MAX_BYTES:
            raise Unsupported("the volume has too many files: their list exceeds 4 GiB")
        try:
            written_bytes = await finish_in_thread(os.write, self._descriptor, data)
        except OSError as error:  # the caller would take it for an error of the link
            raise Internal(f"cannot store the list of files: {error.strerror}") from error
        if written_bytes < len(data):
            raise NoSpaceLeft("store the list of files")
        self._size_bytes += written_bytes

    def __iter__(self) -> Iterator[Entry]:
        offsets = range(0, self._size_bytes, _CHUNK_BYTES)
        try:
            yield from parse_listing(os.pread(self._descriptor, _CHUNK_BYTES, o) for o in offsets)
        except ValueError as error:
            raise Internal(f"the list of files is malformed: {error}") from error


@contextmanager
def create_listing(directory: Path) -> Iterator[ListingFile]:
    """Yield an empty listing, which is deleted after the block, and also by a crash."""
    with tempfile.TemporaryFile(dir=directory) as file:
        yield ListingFile(file.fileno())
