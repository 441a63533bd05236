"""Append each line to a container's JSON log exactly once, and rotate the log. All methods block.

The log is never truncated, because a log shipper would then resend it from the beginning.
"""

from __future__ import annotations

import os
import threading
from pathlib import Path

from msgspec.structs import replace

from engine.docker_files import journal
from engine.docker_files.journal import JournalEntry, open_file
from engine.logs.adapters.log_segments import compress, list_rotated_files, shift_files
from engine.logs.core.log_options import Rotation

_MAX_APPEND_BYTES = 1 << 20


class JsonLogFile:
    """A JSON log. It is opened for each write, so that users may truncate, move or delete it."""

    def __init__(self, path: Path, rotation: Rotation | None) -> None:
        self._path = path
        self._directory = path.parent
        self._rotation = rotation
        self._size = 0

    @property
    def max_append_bytes(self) -> int:
        """The preferred maximum size of the next append."""
        if self._rotation is None:
            return _MAX_APPEND_BYTES
        limit = self._rotation.max_bytes
        return min(limit - self._size if self._size < limit else limit, _MAX_APPEND_BYTES)

    def recover(self) -> JournalEntry:
        """Complete an interrupted append or rotation; return the checkpoint. Errors: OSError."""
        self._directory.mkdir(mode=0o750, parents=True, exist_ok=True)
        entry = journal.load(self._directory)
        self._size = self._get_size()
        if entry.output:
            self._write(entry.output[max(self._size - entry.offset, 0) :])
        journal.commit(self._directory, entry)
        self._prune()
        return replace(entry, output=b"")

    def append(self, entry: JournalEntry) -> None:
        """Append an entry's output. Errors: OSError, after which `recover` must be called."""
        size = self._get_size()
        if entry.output and self._rotation is not None and size >= self._rotation.max_bytes:
            shift_files(self._path)
            size = self._get_size()
            self._prune()
        journal.begin(self._directory, replace(entry, offset=size))
        self._write(entry.output)
        journal.commit(self._directory, entry)

    def write_config(self, content: bytes) -> None:
        """Replace `config.v2.json` beside the log, if it differs. Errors: OSError."""
        path, temporary = self._directory / "config.v2.json", self._directory / ".config"
        if path.is_file() and path.read_bytes() == content:
            return
        self._directory.mkdir(mode=0o750, parents=True, exist_ok=True)
        with open_file(temporary, os.O_TRUNC) as file:
            file.write(content)
        temporary.replace(path)

    def _get_size(self) -> int:
        """Return the log's size; create the log if it is missing."""
        with open_file(self._path) as file:
            return file.seek(0, os.SEEK_END)

    def _write(self, output: bytes) -> None:
        with open_file(self._path, os.O_APPEND) as file:
            file.write(output)
            file.flush()
            self._size = os.fstat(file.fileno()).st_size

    def _prune(self) -> None:
        if self._rotation is None:
            return
        for count, (_, path) in enumerate(sorted(list_rotated_files(self._path).items()), 1):
            if count >= self._rotation.max_files:
                path.unlink()
            elif self._rotation.compress and path.suffix != ".gz":
                compress(path, threading.Lock())  # a dummy lock: the engine never reads these logs
