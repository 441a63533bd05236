"""Report the progress of a step to the build's journal."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from msgspec.structs import replace

from engine.builder.progress.events import CANCELED, Vertex, VertexStatus, VertexWarning
from engine.builder.progress.journal import ProgressJournal
from skep.api.errors import SkepError

_UPDATE_INTERVAL_NS = 100_000_000


def compute_vertex_id(name: str) -> str:
    """Return a stable digest for an internal vertex, which is not a step of the plan."""
    return f"sha256:{hashlib.sha256(name.encode()).hexdigest()}"


@contextmanager
def report_step(
    journal: ProgressJournal, now_ns: Callable[[], int], vertex: Vertex
) -> Iterator[None]:
    """Report the start of a step, and its completion, failure or cancellation."""
    vertex = replace(vertex, started_ns=now_ns())
    journal.add(vertex)
    try:
        yield
    except BaseException as error:
        message = error.message if isinstance(error, SkepError) else CANCELED
        journal.add(replace(vertex, completed_ns=now_ns(), error=message))
        raise
    journal.add(replace(vertex, completed_ns=now_ns()))


class StatusLines:
    """Sequential status lines of a step: starting a line completes the previous one."""

    def __init__(self, journal: ProgressJournal, now_ns: Callable[[], int], vertex_id: str) -> None:
        self._journal = journal
        self._now_ns = now_ns
        self._vertex_id = vertex_id
        self._current: VertexStatus | None = None

    def start(self, text: str) -> None:
        """Start a new status line."""
        self.finish()
        now = self._now_ns()
        self._current = VertexStatus(id=text, step=self._vertex_id, started_ns=now, at_ns=now)
        self._journal.add(self._current)

    def warn(self, text: str) -> None:
        """Report a warning, which the client prints at the end of the build."""
        self._journal.add(VertexWarning(step=self._vertex_id, short=text))

    def finish(self) -> None:
        """Complete the current status line."""
        if self._current is not None:
            now = self._now_ns()
            self._journal.add(replace(self._current, completed_ns=now, at_ns=now))
            self._current = None


class TransferProgress:
    """A status line that shows the number of bytes transferred."""

    def __init__(
        self, journal: ProgressJournal, now_ns: Callable[[], int], vertex_id: str, text: str
    ) -> None:
        self._journal = journal
        self._now_ns = now_ns
        self._status = VertexStatus(id=text, step=vertex_id, started_ns=now_ns())

    def update(self, current: int) -> None:
        """Report the current byte count, at most ten times a second."""
        now, self._status = self._now_ns(), replace(self._status, current=current)
        if now - self._status.at_ns >= _UPDATE_INTERVAL_NS:
            self._status = replace(self._status, at_ns=now)
            self._journal.add(self._status)

    def finish(self) -> None:
        """Report that the transfer is complete."""
        now = self._now_ns()
        self._journal.add(replace(self._status, at_ns=now, completed_ns=now))
