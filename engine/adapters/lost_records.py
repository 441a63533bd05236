"""Refuse an engine.db that has lost records, since the engine deletes whatever has no record.

SQLite takes an empty file for a new database, and a damaged write-ahead log for an empty one.
"""

from __future__ import annotations

from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from skep.api.errors import Internal
from skep.process.atomic_files import fsync_paths
from skep.process.commit_mark import CommitMark, MarkDamaged, MarkLocked, create_mark

CONSENT_FILE: Final = "accept-lost-records"
# Each has entries only for containers or images.
_OBJECT_PATTERNS: Final = ("roots/*/upper", "images/blobs/*/*", "layers/*/diff")


class LossGuard:
    """Keeps the commit mark. `sequence` counts the synced transactions. All methods block."""

    def __init__(self, database: Path) -> None:
        self._database = database
        self._consent = database.with_name(CONSENT_FILE)
        self._mark_path = database.with_name(f"{database.name}-mark")
        self._mark: CommitMark | None = None
        self.sequence = 0
        self.is_loss_accepted = False

    def check(self, sequence: int, *, has_records: bool) -> None:
        """Check the database before it is opened for writing. Errors: Internal, OSError."""
        self.sequence = sequence
        self.is_loss_accepted = self._consent.exists()
        if self.is_loss_accepted:
            self._mark_path.unlink(missing_ok=True)
        elif self.sequence < self._read_mark() or (not has_records and self._has_objects()):
            problem = "has lost its last changes" if has_records else "is empty"
            raise Internal(
                f"the engine's database {self._database} {problem}. Nothing was changed: put it "
                f"back with its -wal file, or create the file {self._consent}. The daemon then "
                "keeps its local volumes, but deletes the containers and images without a record, "
                "and lacks its swarm's policies until a manager answers"
            )

    def record_commit(self) -> None:
        """Count a durable transaction. A failure only leaves the mark too low."""
        self.sequence += 1
        with suppress(OSError, MarkLocked):
            if self._mark is None:
                if not self._read_mark():
                    create_mark(self._mark_path)
                self._mark = CommitMark(self._mark_path)
            self._mark.write(self.sequence)

    def withdraw_consent(self) -> None:
        """Let the operator's consent apply to one start only. Errors: OSError."""
        if self.is_loss_accepted:
            self._consent.unlink(missing_ok=True)
            fsync_paths(self._consent.parent)

    def close(self) -> None:
        """Close the mark."""
        if self._mark is not None:
            self._mark.close()
            self._mark = None

    def _read_mark(self) -> int:
        """Return 0 for a missing or damaged mark, which proves nothing."""
        try:
            with closing(CommitMark(self._mark_path)) as mark:
                return mark.read()
        except (OSError, MarkDamaged, MarkLocked):
            return 0

    def _has_objects(self) -> bool:
        root = self._database.parent
        return any(next(root.glob(pattern), None) for pattern in _OBJECT_PATTERNS)
