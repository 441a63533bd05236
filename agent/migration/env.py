"""The dependencies of every step of a migration, and its progress output."""

from __future__ import annotations

import sys
import time
from dataclasses import dataclass

from agent.migration.daemon import DaemonClient
from agent.migration.journal_file import JournalFile

_CLEAR_LINE = "\r\x1b[K"


class ProgressPrinter:
    """Prints progress: a live counter on a terminal, otherwise one line every 5 seconds."""

    def __init__(self) -> None:
        self._is_terminal = sys.stdout.isatty()
        self._last_write_s = time.monotonic()

    def print_line(self, line: str) -> None:
        """Print a line that the progress counter does not overwrite."""
        self._write(f"{line}\n")

    def show_bytes(self, label: str, transferred_bytes: int) -> None:
        """Show the number of bytes transferred so far."""
        interval_s, end = (0.2, "") if self._is_terminal else (5.0, "\n")
        if time.monotonic() - self._last_write_s >= interval_s:
            self._write(f"  {label[:50]}: {transferred_bytes / 1e6:,.0f} MB{end}")

    def _write(self, text: str) -> None:
        self._last_write_s = time.monotonic()
        sys.stdout.write(f"{_CLEAR_LINE}{text}" if self._is_terminal else text)
        sys.stdout.flush()


@dataclass(frozen=True, slots=True)
class MigrationEnv:
    """API clients for Docker and Skep, the journal, and the progress output."""

    docker_api: DaemonClient
    skep_api: DaemonClient
    journal: JournalFile
    progress: ProgressPrinter
