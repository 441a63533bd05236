"""Types for the task log requests that managers send to nodes, and for stack log lines."""

from __future__ import annotations

from typing import Final

from msgspec import Struct
from msgspec.structs import replace

LIVE_WATERMARK_NS: Final = (1 << 63) - 1
"""The watermark that a node reports once it has sent its backlog and only live output follows.

A watermark is a lower bound on the timestamps of the records that a node has yet to send.
"""

MAX_SEARCH_LENGTH: Final = 256


class LogPosition(Struct, frozen=True):
    """A cursor in a log: a timestamp, and the number of records already read with that timestamp.

    The count is needed because records that are written together share a timestamp.
    """

    moment_ns: int
    count: int


class LogOptions(Struct, frozen=True, kw_only=True):
    """Options of a task log request.

    since_ns: the start time; 0 reads from the beginning.
    until_ns: the end time; 0 reads to the end.
    search: only the lines with this text, in any case. `tail` counts the lines that pass both.
    skip: the number of records to skip whose timestamp equals `since_ns`.
    tail: the number of lines per task; None for all.
    details: prefix each line with its origin, `com.docker.swarm.node.id=...,...` and a space.
    """

    follow: bool = False
    stdout: bool = True
    stderr: bool = True
    timestamps: bool = False
    details: bool = False
    since_ns: int = 0
    skip: int = 0
    tail: int | None = None
    until_ns: int = 0
    search: str = ""

    def after(self, position: LogPosition) -> LogOptions:
        """Return the options for continuing after a position."""
        return replace(self, since_ns=position.moment_ns, skip=position.count, tail=None)


class StackLogLine(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A line of a stack's log, a warning, or the error that ends an incomplete log.

    Task:    `SERVICE.SLOT`; the service's name for a global service.
    Stream:  `stdout` or `stderr`.
    Text:    the line without its line ending; bytes that are not UTF-8 are replaced.
    Warning: names the nodes whose kept logs are missing; only sent on request.
    """

    Time: str
    Service: str
    Task: str
    TaskID: str
    Node: str
    Stream: str
    Text: str
    Error: str = ""
    Warning: str = ""
