"""Print the progress of long transfers."""

from __future__ import annotations

import sys
import time

_CLEAR_LINE = "\r\x1b[K"


class ProgressLines:
    """Fulfils `Progress`: a counter that updates in place on a terminal, rare lines elsewhere."""

    def __init__(self) -> None:
        self._is_terminal = sys.stdout.isatty()
        self._shown_s = time.monotonic()

    def say(self, line: str) -> None:
        """Fulfil `Progress.say`."""
        self._write(f"{line}\n")

    def count(self, what: str, done_bytes: int) -> None:
        """Fulfil `Progress.count`."""
        interval_s, end = (0.2, "") if self._is_terminal else (5.0, "\n")
        if time.monotonic() - self._shown_s >= interval_s:
            self._write(f"  {what[:50]}: {done_bytes / 1e6:,.0f} MB{end}")

    def _write(self, text: str) -> None:
        self._shown_s = time.monotonic()
        sys.stdout.write(f"{_CLEAR_LINE}{text}" if self._is_terminal else text)
        sys.stdout.flush()
