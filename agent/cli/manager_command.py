"""`skep manager`: run a manager without a daemon."""

from __future__ import annotations

import os
from collections.abc import Sequence

from agent.own_program import build_command


def exec_program(arguments: Sequence[str]) -> int:
    """Exec the manager in place of this process; the manager parses its own flags."""
    argv = build_command("manager", arguments)
    os.execv(argv[0], argv)  # noqa: S606 - no shell
