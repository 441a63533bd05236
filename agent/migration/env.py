"""The dependencies of every step of a migration."""

from __future__ import annotations

from dataclasses import dataclass

from agent.migration.daemon import DaemonClient
from agent.migration.journal_file import JournalFile
from agent.migration.progress import ProgressPrinter


@dataclass(frozen=True, slots=True)
class MigrationEnv:
    """Both daemons, the journal, and the progress output."""

    old: DaemonClient
    new: DaemonClient
    journal: JournalFile
    progress: ProgressPrinter
