"""Store the node's swarm membership in `<data root>/swarm/node.json`, and clean that directory."""

from __future__ import annotations

import os
import re
import zlib
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TypeVar

import msgspec
import structlog

from agent.swarm.adapters.state_backups import check_backup, create_backup, restore_backup
from agent.swarm.core.node_state import VERSION, SavedMark, SavedNodeState
from skep.api.errors import Conflict, Internal
from skep.api.swarm_errors import DamagedState
from skep.process.atomic_files import fsync_paths, replace_file, write_file
from skep.process.mirrored_file import DECODE_ERRORS, MirroredFile
from skep.process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

T = TypeVar("T")

SWARM_DIRECTORY = "swarm"
_RAFT_LOG = "raft.db"
_MANAGER_FILES = (
    _RAFT_LOG,
    f"{_RAFT_LOG}-wal",
    f"{_RAFT_LOG}-shm",
    f"{_RAFT_LOG}-mark",
    "unlock.json",
    "keys.json",
)
_UNFINISHED = "unfinished"
_IDENTITY_FILES = (_RAFT_LOG, "keys.json", "certificates/node.crt", "certificates/node.key")
_HISTORY = "history"
_MARK = "mark"
_REFUSAL = "clone"
_CERTIFICATE_FILE_PATTERN = re.compile(r"(root\.crt|node\.crt|node\.key)(\.new)?|\.lock")
# Maps each directory, innermost first, to a pattern for the files that the agent and the manager
# create in it. Files that do not match are never deleted.
_SKEP_FILE_PATTERNS = {
    "certificates/next.new": _CERTIFICATE_FILE_PATTERN,
    "certificates/next": _CERTIFICATE_FILE_PATTERN,
    "certificates": _CERTIFICATE_FILE_PATTERN,
    _HISTORY: re.compile(r"[0-9]+-[0-9]+|step\.new"),
    ".": re.compile(
        r"node\.(new|json(\.copy(\.new)?|\.damaged)?)|"
        r"((keys|unlock)\.json|joining\.pem)(\.new)?|(raft|tasks)\.db(-[a-z]+)?"
        r"|(clone|mark)(\.new)?"
    ),
}
_LOST_AND_FOUND = "lost+found"
_DECODER = msgspec.json.Decoder(SavedNodeState)
_LOST_FILE_HINT = (
    "Nothing was deleted: put it back from a backup, or write it anew, and restart the daemon "
    '("Files are damaged" in docs/reference/recovery.md)'
)


class DiskNodeFile:
    """Implements `NodeFile`.

    node.json marks the node as a member, and has a copy. Without it, only the file `unfinished`
    permits deleting the others: an init creates that file first, and a leave deletes it last.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._file = MirroredFile(directory / "node.json")
        self._unfinished = directory / _UNFINISHED

    async def load(self) -> SavedNodeState | None:
        """Read the stored state."""
        return await self._run_in_thread("read", self._load)

    async def recover(self) -> SavedNodeState | None:
        """Like `load`, and repair node.json, or complete an interrupted init or leave."""
        return await self._run_in_thread("read", self._recover)

    async def mark_unfinished(self) -> None:
        """Let the next start delete the files, unless `save` comes first."""
        await self._run_in_thread("write", self._mark_unfinished)

    async def save(self, state: SavedNodeState) -> None:
        """Replace the stored state."""
        await self._run_in_thread("write", lambda: self._save(state))

    async def load_mark(self) -> SavedMark:
        """Read the disk's mark."""
        return await self._run_in_thread("read", self._load_mark)

    async def save_mark(self, mark: SavedMark) -> None:
        """Replace the disk's mark."""
        await self._run_in_thread("write", lambda: self._save_mark(mark))

    async def load_refusal(self) -> str | None:
        """Read why this machine is refused."""
        return await self._run_in_thread("read", self._load_refusal)

    async def save_refusal(self, message: str) -> None:
        """Record that this machine is refused."""
        path = self.directory / _REFUSAL
        await self._run_in_thread("write", lambda: replace_file(path, message.encode()))

    async def clear_leftovers(self) -> None:
        """Prepare the directory for a new swarm by deleting leftover state.

        Errors:  Conflict if the directory contains files that Skep did not create.
        """
        await self.back_up()
        await self._run_in_thread("clear", self._clear)
        unknown_files = await self._run_in_thread("read", self._list_unknown_files)
        if unknown_files:
            raise Conflict(
                f"{self.directory} holds files that are not Skep's ({', '.join(unknown_files)}): "
                "move them elsewhere and try again"
            )

    async def clear(self) -> None:
        """Delete the node's and the manager's files; keep unknown files, and log a warning."""
        await self._run_in_thread("clear", self._clear)
        unknown_files = await self._run_in_thread("read", self._list_unknown_files)
        if unknown_files:
            log.warning("swarm.unknown_files_kept", path=str(self.directory), names=unknown_files)

    async def back_up(self) -> None:
        """Keep a copy of a stopped node's files, if it has a manager's log."""
        if await self.has_manager():
            backup = await self._run_in_thread("back up", partial(create_backup, self.directory))
            log.warning("swarm.state_kept", restore_with=f"skep cluster restore {backup}/")

    async def check_backup(self, backup: Path) -> None:
        """Check that a folder is such a copy."""
        await self._run_in_thread("read", partial(check_backup, backup, self.directory))

    async def restore_backup(self, backup: Path) -> None:
        """Replace leftover state with a copy's files."""
        await self.clear_leftovers()
        await self.mark_unfinished()
        await self._run_in_thread("restore", partial(restore_backup, backup, self.directory))
        await self._run_in_thread("restore", self._mark_finished)

    async def clear_manager(self) -> None:
        """Delete the manager's files."""
        await self._run_in_thread("clear", self._clear_manager)

    async def has_manager(self) -> bool:
        """Return whether a manager's Raft log exists."""
        return await self._run_in_thread("read", (self.directory / _RAFT_LOG).exists)

    async def _run_in_thread(self, action: str, work: Callable[[], T]) -> T:
        try:
            return await finish_in_thread(work)
        except OSError as error:
            path = error.filename or self.directory
            raise Internal(f"cannot {action} {path}: {error.strerror}") from error

    def _load(self) -> SavedNodeState | None:
        path = self._file.path
        if self._is_unfinished():
            return None
        try:
            state = self._file.read(_DECODER.decode)
        except FileNotFoundError as error:
            if any((self.directory / name).exists() for name in _IDENTITY_FILES):
                raise DamagedState(f"{path} is missing. {_LOST_FILE_HINT}") from error
            return None
        except DECODE_ERRORS as error:
            raise DamagedState(f"{path} is damaged ({error}). {_LOST_FILE_HINT}") from error
        if state.version > VERSION:
            raise Internal(f"{path} was written by a newer version of Skep")
        return state

    def _recover(self) -> SavedNodeState | None:
        if (state := self._load()) is not None:
            self._file.repair(_DECODER.decode)
            self._mark_finished()
        elif self._is_unfinished():
            self._clear()
        return state

    def _is_unfinished(self) -> bool:
        return self._unfinished.exists() and not self._file.path.exists()

    def _mark_unfinished(self) -> None:
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_file(self._unfinished, b"", 0o600)
        fsync_paths(self.directory)

    def _mark_finished(self) -> None:
        if self._unfinished.exists():
            self._unfinished.unlink()
            fsync_paths(self.directory)

    def _save(self, state: SavedNodeState) -> None:
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        content = msgspec.json.format(msgspec.json.encode(state))
        self._file.write(content, temporary=self._file.path.with_suffix(".new"))
        self._mark_finished()

    def _load_mark(self) -> SavedMark:
        path = self.directory / _MARK
        try:
            content = path.read_bytes()
        except FileNotFoundError:
            return SavedMark()
        fsync_paths(path, self.directory)  # an earlier daemon may have died before its sync
        with suppress(ValueError):
            number, time_ns, _ = map(int, content.split())
            if _encode_mark(mark := SavedMark(number, time_ns)) == content:
                return mark
        raise Internal(f"{path} is damaged")

    def _save_mark(self, mark: SavedMark) -> None:
        path, content = self.directory / _MARK, _encode_mark(mark)
        if not path.exists() or path.stat().st_size != len(content):
            replace_file(path, content)
            return
        # In place, which spares the file system's journal. The checksum shows a torn write.
        with path.open("r+b", buffering=0) as file:
            file.write(content)
            os.fdatasync(file.fileno())

    def _load_refusal(self) -> str | None:
        try:
            return (self.directory / _REFUSAL).read_text(errors="replace")
        except FileNotFoundError:
            return None

    def _clear(self) -> None:
        if not self.directory.exists():
            return
        try:
            self._file.path.replace(self._unfinished)  # which needs no free space
        except FileNotFoundError:
            with suppress(OSError):  # after a crash, the command must then be repeated
                self._unfinished.touch()
        fsync_paths(self.directory)
        for subdirectory, pattern in _SKEP_FILE_PATTERNS.items():
            _remove_matching(self.directory / subdirectory, pattern)
        if self.directory.exists():
            fsync_paths(self.directory)
        _remove_matching(self.directory, re.compile(_UNFINISHED))

    def _list_unknown_files(self) -> list[str]:
        if not self.directory.exists():
            return []
        return sorted({*os.listdir(self.directory)} - {_LOST_AND_FOUND})

    def _clear_manager(self) -> None:
        for name in _MANAGER_FILES:
            (self.directory / name).unlink(missing_ok=True)
        _remove_matching(self.directory / _HISTORY, _SKEP_FILE_PATTERNS[_HISTORY])
        if self.directory.exists():
            fsync_paths(self.directory)


def _encode_mark(mark: SavedMark) -> bytes:
    fields = b"%020d %020d" % (mark.number, mark.time_ns)
    return b"%s %010d\n" % (fields, zlib.crc32(fields))


def _remove_matching(directory: Path, pattern: re.Pattern[str]) -> None:
    """Delete the files that match the pattern, and then the directory if it is empty."""
    if not directory.is_dir():
        return
    for name in os.listdir(directory):
        if pattern.fullmatch(name):
            (directory / name).unlink(missing_ok=True)
    with suppress(OSError):
        directory.rmdir()
