"""Ask the user for confirmation."""

from __future__ import annotations

import sys


def confirm(question: str) -> bool:
    """Ask a question on the terminal; only an explicit yes counts."""
    sys.stdout.write(f"{question} [y/N] ")
    sys.stdout.flush()
    return sys.stdin.readline().strip().lower() in {"y", "yes"}
