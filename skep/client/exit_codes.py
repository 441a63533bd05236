"""The exit codes of all commands. docs/reference/cli.md explains them to users."""

from __future__ import annotations

from enum import IntEnum


class ExitCode(IntEnum):
    """The result of a command. Codes 4 to 6 are used only by commands that wait for a result."""

    OK = 0
    FAILED = 1
    USAGE = 2
    HALTED = 3
    """The operation has stopped, and needs manual intervention."""
    TIMED_OUT = 4
    """The --timeout expired, but the operation continues in the background."""
    UNKNOWN = 5
    """The result is unknown: the object is gone, or the daemon does not respond."""
    FORCED = 6
    """A drain finished, but some tasks had to be stopped when its deadline expired."""
    CHANGES = 7
    """A plan with --detailed-exitcode has found changes."""
    RUN_FAILED = 125
    """`skep run` itself failed. Otherwise it exits with its command's code, like `docker run`."""
    COMMAND_NOT_EXECUTABLE = 126
    COMMAND_NOT_FOUND = 127
    INTERRUPTED = 130
    BROKEN_PIPE = 141
