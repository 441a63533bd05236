"""The history on a manager's disk: a file `LENGTH-START` for each step. All methods block."""

from __future__ import annotations

import os
import re
from pathlib import Path

import structlog

from manager.monitoring.history.core.codec import MAX_STEP_BYTES, decode_step, encode_step
from manager.reporting.history import HistoryStep, StepKey
from skep.process.atomic_files import TEMPORARY_SUFFIX, replace_file_unsynced

log = structlog.get_logger(__name__)

_NAME = re.compile(r"([1-9][0-9]*)-([1-9][0-9]*)")


class HistoryFiles:
    """Writes without fsync, which would delay Raft's log: the checksum detects a power loss."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def list_keys(self) -> list[StepKey]:
        """Return the steps that have a file. Errors: OSError."""
        names = os.listdir(self._directory) if self._directory.exists() else []
        return [(int(match[1]), int(match[2])) for match in map(_NAME.fullmatch, names) if match]

    def read(self, key: StepKey) -> HistoryStep | None:
        """Return a step; None if its file is damaged or unreadable, which is logged."""
        path = self._get_path(key)
        try:
            with path.open("rb") as file:
                return _decode_file(file.read(MAX_STEP_BYTES + 1), key)
        except (OSError, ValueError) as error:
            log.warning("history.file_dropped", path=str(path), error=str(error))
            return None

    def write(self, step: HistoryStep) -> None:
        """Create or replace a step's file. Errors: OSError."""
        self._directory.mkdir(mode=0o700, exist_ok=True)
        temporary = self._directory / f"step{TEMPORARY_SUFFIX}"
        try:
            replace_file_unsynced(self._get_path(step.key), encode_step(step), temporary=temporary)
        finally:
            temporary.unlink(missing_ok=True)

    def remove(self, key: StepKey) -> None:
        """Delete a step's file. Errors: OSError."""
        self._get_path(key).unlink(missing_ok=True)

    def _get_path(self, key: StepKey) -> Path:
        return self._directory / f"{key[0]}-{key[1]}"


def _decode_file(data: bytes, key: StepKey) -> HistoryStep:
    step = decode_step(data)
    if step.key != key:
        raise ValueError("it holds another step")
    return step
