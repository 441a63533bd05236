"""The files of kept logs, and their index in memory. Every method blocks, and is thread-safe.

A log keeps its names, `CONTAINER_ID.log` and `CONTAINER_ID.log.N[.gz]`, and `CONTAINER_ID.json`
describes it. The description is written before the files are moved, and renamed to `.tmp` before
they are deleted. After a crash, the engine repeats an interrupted move, and the store a deletion.
A log whose description is lost stays until it expires, but no request selects it.
"""

from __future__ import annotations

import os
import re
import shutil
import threading
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
import structlog
from msgspec.structs import replace

from agent.kept_logs.core.retention import StoredLog
from agent.kept_logs.core.task_log import FORMAT_VERSION, TaskLog
from engine.logs.adapters.log_segments import (
    Segment,
    list_rotated_files,
    open_segment,
    open_segments,
)

log = structlog.get_logger(__name__)

_NAME: Final = re.compile(r"([0-9a-f]{64})(\.json|\.tmp|\.log(?:\.[0-9]+(?:\.gz)?)?)")
_DECODER: Final = msgspec.json.Decoder(TaskLog)


class _Version(msgspec.Struct):
    version: int


class KeptLogStore:
    """The directory of kept logs. Errors: every method raises OSError."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._index: dict[str, StoredLog] | None = None
        # Held only briefly, since the removal of every task waits for it.
        self._lock = threading.Lock()
        # Held while files are deleted or copied; taken before `_lock`.
        self._maintenance_lock = threading.Lock()

    def list_logs(self) -> list[StoredLog]:
        """Return all kept logs, in no particular order."""
        with self._lock:
            return list(self._load().values())

    def keep(self, task: TaskLog, path: Path) -> None:
        """Move a container's log here, unless it is empty."""
        with self._lock:
            index = self._load()
            files = {file: file.stat().st_size for file in list_log_files(path)}
            if not any(files.values()):
                return
            self._directory.mkdir(mode=0o700, exist_ok=True)
            self._describe(task)
            earlier = index.get(task.container_id)
            moved = dict(earlier.files if earlier else ())
            try:
                for file, size in files.items():
                    file.rename(self._directory / file.name)
                    moved[file.name.removeprefix(task.container_id)] = size
            finally:
                if moved:
                    index[task.container_id] = StoredLog(task, _sort_files(moved))
                else:
                    self._unlink(task.container_id, [".json"])

    def open(self, container_id: str, container_path: Path | None) -> list[Segment]:
        """Open a log's files, oldest first: here, or else in its container's directory."""
        with self._lock:
            stored = self._load().get(container_id)
            if stored is None:
                return [] if container_path is None else open_segments(container_path)
            paths = (self._directory / (container_id + suffix) for suffix, _ in stored.files)
            return [segment for path in paths if (segment := open_segment(path)) is not None]

    def delete(self, container_id: str, container_path: Path | None = None) -> None:
        """Delete a log, here and in its container's directory."""
        with self._maintenance_lock:
            with self._lock:
                for file in list_log_files(container_path) if container_path else ():
                    file.unlink(missing_ok=True)
                index = self._load()
                description = self._directory / f"{container_id}.json"
                with suppress(FileNotFoundError):
                    description.replace(description.with_suffix(".tmp"))
                stored = index.pop(container_id, None)
            suffixes = [suffix for suffix, _ in stored.files] if stored else []
            self._unlink(container_id, [*suffixes, ".tmp"])

    def cut(self, container_id: str, size_bytes: int) -> None:
        """Drop the oldest lines of a log, so that at most `size_bytes` remain."""
        with self._maintenance_lock:
            with self._lock:
                stored = self._load().get(container_id)
            if stored is None:
                return
            remaining: dict[str, int] = {}
            for suffix, size in reversed(stored.files):
                room = size_bytes - sum(remaining.values())
                if size <= room:
                    remaining[suffix] = size
                    continue
                if not suffix.endswith(".gz"):
                    remaining[suffix] = self._keep_end(container_id, suffix, room)
                break
            task = replace(stored.task, is_cut=True)
            with self._lock:
                self._describe(task)
                self._load()[container_id] = StoredLog(task, _sort_files(remaining))
            self._unlink(container_id, [name for name, _ in stored.files if name not in remaining])

    def clear(self) -> None:
        """Delete all kept logs, also those of a newer format."""
        with self._maintenance_lock, self._lock:
            self._index = None
            for container_id, files in self._scan().items():
                self._unlink(container_id, sorted(files))  # `.json` comes first

    def _keep_end(self, container_id: str, suffix: str, size_bytes: int) -> int:
        """Replace a file by its last whole records; return its new size."""
        path = self._directory / (container_id + suffix)
        temporary = self._directory / f"{container_id}.tmp"
        try:
            with path.open("rb") as source, temporary.open("wb") as target:
                source.seek(-size_bytes, os.SEEK_END)
                source.readline(size_bytes)
                shutil.copyfileobj(source, target)
                new_size = target.tell()
            temporary.rename(path)
        finally:
            temporary.unlink(missing_ok=True)
        return new_size

    def _describe(self, task: TaskLog) -> None:
        temporary = self._directory / f"{task.container_id}.tmp"
        try:
            temporary.write_bytes(msgspec.json.encode(task))
            temporary.rename(temporary.with_suffix(".json"))
        except OSError:
            temporary.unlink(missing_ok=True)
            raise

    def _unlink(self, container_id: str, suffixes: Collection[str]) -> None:
        for suffix in suffixes:
            (self._directory / (container_id + suffix)).unlink(missing_ok=True)

    def _scan(self) -> dict[str, dict[str, int]]:
        """Return the sizes of the files, by container and suffix. Foreign files are ignored."""
        files: dict[str, dict[str, int]] = {}
        with suppress(FileNotFoundError), os.scandir(self._directory) as entries:
            for entry in entries:
                if match := _NAME.fullmatch(entry.name):
                    files.setdefault(match[1], {})[match[2]] = entry.stat().st_size
        return files

    def _load(self) -> dict[str, StoredLog]:
        """Return the index. The first call builds it, and deletes the leftovers of a crash."""
        if self._index is None:
            index = {}
            for container_id, files in self._scan().items():
                if stored := self._restore(container_id, files):
                    index[container_id] = stored
            self._index = index
        return self._index

    def _restore(self, container_id: str, files: dict[str, int]) -> StoredLog | None:
        logs = {suffix: size for suffix, size in files.items() if suffix.startswith(".log")}
        task = None
        if ".json" in files:
            document = (self._directory / f"{container_id}.json").read_bytes()
            try:
                if msgspec.json.decode(document, type=_Version).version > FORMAT_VERSION:
                    return None
                task = _DECODER.decode(document)
            except (msgspec.MsgspecError, UnicodeError):
                log.warning("kept_logs.damaged", container_id=container_id)
        if not logs or (".tmp" in files and ".json" not in files):
            self._unlink(container_id, sorted(files))  # `.tmp` comes last
            return None
        if task is None or task.container_id != container_id:
            removed_ns = (self._directory / (container_id + min(logs))).stat().st_mtime_ns
            task = TaskLog(container_id=container_id, task_id="", removed_ns=removed_ns)
        self._unlink(container_id, files.keys() & {".tmp"})
        return StoredLog(task, _sort_files(logs))


def list_log_files(path: Path) -> list[Path]:
    """Return the files of a log in its container's directory."""
    return [file for file in (path, *list_rotated_files(path).values()) if file.is_file()]


def _sort_files(sizes: dict[str, int]) -> tuple[tuple[str, int], ...]:
    """Order suffixes from the oldest file, which has the highest number, to `.log`."""
    return tuple(sorted(sizes.items(), key=lambda file: -int(f"{file[0]}.0".split(".")[2])))
