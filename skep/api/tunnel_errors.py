"""Errors of requests that a manager sends through a tunnel to a task's node."""

from __future__ import annotations

from skep.api.errors import Unavailable

REMEMBERED_EXECS = 1000
"""How many interrupted execs a manager or a node remembers."""


class ExecInterrupted(Unavailable):
    """The answer to an inspect of an exec whose stream was cut.

    The Docker CLI inspects an exec when its stream ends. It would exit with 0 for a command that
    still runs, and for one that succeeded but whose output was lost.
    """

    def __init__(self) -> None:
        super().__init__(
            "the connection to the task's node broke while the command ran: its output is "
            "incomplete, and it may still be running"
        )
