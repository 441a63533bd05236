"""The dependencies of every step of a migration."""

from __future__ import annotations

from dataclasses import dataclass

from agent.migration.daemon import DaemonClient
from agent.migration.journal_file import JournalFile
from agent.migration.progress import ProgressPrinter


@dataclass(frozen=True, slots=True)
class MigrationEnv:
    """API clients for Docker and Skep, the journal, and the progress output."""

    docker_api: DaemonClient
    skep_api: DaemonClient
    journal: JournalFile
    progress: ProgressPrinter
