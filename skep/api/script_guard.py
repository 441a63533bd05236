"""Run a shell script so that Skep can end it in a container that keeps running."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

_GUARD: Final = "trap 'wait; exit 137' USR2; "


def build_guarded_command(script: str) -> list[str]:
    """Return a shell command that, after SIGUSR2, collects its children and starts no more."""
    return ["sh", "-c", _GUARD + script]


def is_guarded(command: Sequence[str]) -> bool:
    """Return whether a command line has the guard.

    A flag could not tell: the guard goes when a script replaces its shell by `exec`.
    """
    return any(word.startswith(_GUARD) for word in command)
