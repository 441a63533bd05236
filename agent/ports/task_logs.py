"""Read the logs of task containers."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Final, Protocol

from msgspec import Struct

from skep.api.types.logs import LogOptions, LogPosition


class ContainerLogChunk(Struct, frozen=True):
    """A chunk of a log, and the position after it, if that is known."""

    data: bytes
    position: LogPosition | None = None


END_OF_BACKLOG: Final = ContainerLogChunk(b"")
"""Follows the part of a followed log that was written before the request."""


class TaskLogReader(Protocol):
    """Reads logs by container id."""

    def read(
        self, container_id: str, options: LogOptions, context: str
    ) -> AsyncIterator[ContainerLogChunk]:
        """Yield whole multiplexed frames, or raw text for a TTY container, until the log ends.

        A followed log includes END_OF_BACKLOG, and ends when the container exits. `context` is
        `key=value,...`, and prefixes each line if details are requested.

        Errors:  NoSuchContainer; LogsUnreadable if the log driver stores nothing locally.
        """
        ...
