"""`skep manager`: run a manager without a daemon."""

from __future__ import annotations

import argparse
import os

from agent.own_program import build_command
from skep.client.command import Command


def _exec_manager(args: argparse.Namespace) -> int:
    """Exec the manager in place of this process; the manager parses its own flags."""
    argv = build_command("manager", args.arguments)
    os.execv(argv[0], argv)  # noqa: S606 - no shell


COMMAND = Command(
    description="Run a standalone manager, without an engine.",
    examples=("skep manager --help",),
    run=_exec_manager,
    has_connection_flags=False,
    parses_own_arguments=True,
)
