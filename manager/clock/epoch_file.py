"""Keep the cluster time across a manager's restart, as its distance from the monotonic clock."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import structlog

from skep.process.atomic_files import replace_file_unsynced

log = structlog.get_logger(__name__)

FILE_NAME: Final = "cluster-time"
_BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")


class EpochFile:
    """A file that holds for one node and one boot. Its methods block, and never fail."""

    def __init__(self, path: Path, node_id: str) -> None:
        self._path = path
        self._node_id = node_id

    def read(self) -> int | None:
        """Return the cluster time at which the monotonic clock showed 0, if it is known."""
        try:
            owner, _, epoch_ns = self._path.read_text().rpartition(" ")
            return int(epoch_ns) if owner == self._read_owner() else None
        except (OSError, ValueError):
            return None

    def write(self, epoch_ns: int) -> None:
        """Replace the stored time."""
        try:
            content = f"{self._read_owner()} {epoch_ns}".encode()
            replace_file_unsynced(self._path, content, temporary=f"{self._path}.new")
        except OSError as error:
            log.warning("clock.not_saved", path=str(self._path), error=error.strerror)

    def _read_owner(self) -> str:
        return f"{_BOOT_ID.read_text().strip()} {self._node_id}"
