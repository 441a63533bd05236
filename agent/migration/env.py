"""The parts that every step of a migration uses."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from agent.migration.daemon import Daemon
from agent.migration.journal_file import JournalFile


class Progress(Protocol):
    """Shows the user how far the migration is."""

    def say(self, line: str) -> None:
        """Show a line that stays."""

    def count(self, what: str, done_bytes: int) -> None:
        """Show how much of a running transfer is done."""


@dataclass(frozen=True, slots=True)
class MigrationEnv:
    """Both daemons, the journal, and the display."""

    old: Daemon
    new: Daemon
    journal: JournalFile
    progress: Progress
