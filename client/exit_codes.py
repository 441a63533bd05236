"""The exit codes of all commands. docs/cli.md explains them to users."""

from __future__ import annotations

from enum import IntEnum


class ExitCode(IntEnum):
    """The result of a command. Only commands that wait use HALTED, TIMED_OUT and UNKNOWN."""

    OK = 0
    FAILED = 1
    USAGE = 2
    HALTED = 3
    """The operation has stopped, and needs a person's decision."""
    TIMED_OUT = 4
    """--timeout has passed; the operation continues."""
    UNKNOWN = 5
    """The wait cannot learn the result: the object is gone, or the daemon does not respond."""
    INTERRUPTED = 130
    BROKEN_PIPE = 141
