"""Store the node's swarm membership in `<data root>/swarm/node.json`, and clean that directory."""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TypeVar

import msgspec
import structlog

from agent.swarm.adapters.state_backups import check_backup, create_backup, restore_backup
from agent.swarm.core.node_state import VERSION, SavedNodeState
from skep.api.errors import Conflict, Internal
from skep.process.atomic_files import fsync_paths, replace_file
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
_HISTORY = "history"
_CERTIFICATE_FILE_PATTERN = re.compile(r"(root\.crt|node\.crt|node\.key)(\.new)?|\.lock")
# Maps each directory, innermost first, to a pattern for the files that the agent and the manager
# create in it. Files that do not match are never deleted.
_SKEP_FILE_PATTERNS = {
    "certificates/next.new": _CERTIFICATE_FILE_PATTERN,
    "certificates/next": _CERTIFICATE_FILE_PATTERN,
    "certificates": _CERTIFICATE_FILE_PATTERN,
    _HISTORY: re.compile(r"[0-9]+-[0-9]+|step\.new"),
    ".": re.compile(
        r"node\.(json|new)|((keys|unlock)\.json|joining\.pem)(\.new)?|(raft|tasks)\.db(-[a-z]+)?"
    ),
}
_LOST_AND_FOUND = "lost+found"


class DiskNodeFile:
    """Implements `NodeFile`.

    node.json marks the node as a member. It is written last and deleted first, so that a crash
    leaves no partial membership.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._path = directory / "node.json"

    async def load(self) -> SavedNodeState | None:
        """Read the stored state."""
        return await self._run_in_thread("read", self._load)

    async def save(self, state: SavedNodeState) -> None:
        """Replace the stored state."""
        await self._run_in_thread("write", lambda: self._save(state))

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
        await self._run_in_thread("restore", partial(restore_backup, backup, self.directory))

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
        try:
            raw = self._path.read_bytes()
        except FileNotFoundError:
            return None
        try:
            state = msgspec.json.decode(raw, type=SavedNodeState)
        except msgspec.MsgspecError as error:
            raise Internal(
                f"{self._path} is damaged ({error}): restore it from a backup, or remove "
                f"{self.directory} to take this node out of its swarm"
            ) from error
        if state.version > VERSION:
            raise Internal(f"{self._path} was written by a newer version of Skep")
        return state

    def _save(self, state: SavedNodeState) -> None:
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        content = msgspec.json.format(msgspec.json.encode(state))
        replace_file(self._path, content, temporary=self._path.with_suffix(".new"))

    def _clear(self) -> None:
        if not self.directory.exists():
            return
        self._path.unlink(missing_ok=True)
        fsync_paths(self.directory)
        for subdirectory, pattern in _SKEP_FILE_PATTERNS.items():
            _remove_matching(self.directory / subdirectory, pattern)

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


def _remove_matching(directory: Path, pattern: re.Pattern[str]) -> None:
    """Delete the files that match the pattern, and then the directory if it is empty."""
    if not directory.is_dir():
        return
    for name in os.listdir(directory):
        if pattern.fullmatch(name):
            (directory / name).unlink(missing_ok=True)
    with suppress(OSError):
        directory.rmdir()
