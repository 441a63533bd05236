"""Report the progress of a step to the build's journal."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from msgspec.structs import replace

from api.errors import SkepError
from engine.builder.progress.events import CANCELED, Vertex, VertexStatus, VertexWarning
from engine.builder.progress.journal import ProgressJournal

_UPDATE_INTERVAL_NS = 100_000_000


def compute_vertex_id(name: str) -> str:
    """Return a stable digest for an internal vertex, which is not a step of the plan."""
    return f"sha256:{hashlib.sha256(name.encode()).hexdigest()}"


@contextmanager
def report_step(
    journal: ProgressJournal, now_ns: Callable[[], int], step: Vertex
) -> Iterator[None]:
    """Report the start of a step, and its completion, failure or cancellation."""
    step = replace(step, started_ns=now_ns())
    journal.add(step)
    try:
        yield
    except BaseException as error:
        message = error.message if isinstance(error, SkepError) else CANCELED
        journal.add(replace(step, completed_ns=now_ns(), error=message))
        raise
    journal.add(replace(step, completed_ns=now_ns()))


class StatusLines:
    """Sequential status lines of a step: starting a line completes the previous one."""

    def __init__(self, journal: ProgressJournal, now_ns: Callable[[], int], step: str) -> None:
        self._journal = journal
        self._now_ns = now_ns
        self._step = step
        self._last: VertexStatus | None = None

    def start(self, text: str) -> None:
        """Start a new status line."""
        self.finish()
        now = self._now_ns()
        self._last = VertexStatus(id=text, step=self._step, started_ns=now, at_ns=now)
        self._journal.add(self._last)

    def warn(self, text: str) -> None:
        """Report a warning, which the client prints at the end of the build."""
        self._journal.add(VertexWarning(step=self._step, short=text))

    def finish(self) -> None:
        """Complete the current status line."""
        if self._last is not None:
            now = self._now_ns()
            self._journal.add(replace(self._last, completed_ns=now, at_ns=now))
            self._last = None


class TransferProgress:
    """A status line that shows the number of bytes transferred."""

    def __init__(
        self, journal: ProgressJournal, now_ns: Callable[[], int], step: str, text: str
    ) -> None:
        self._journal = journal
        self._now_ns = now_ns
        self._line = VertexStatus(id=text, step=step, started_ns=now_ns())

    def update(self, current: int) -> None:
        """Report the current byte count, at most ten times a second."""
        now, self._line = self._now_ns(), replace(self._line, current=current)
        if now - self._line.at_ns >= _UPDATE_INTERVAL_NS:
            self._line = replace(self._line, at_ns=now)
            self._journal.add(self._line)

    def finish(self) -> None:
        """Report that the transfer is complete."""
        now = self._now_ns()
        self._journal.add(replace(self._line, at_ns=now, completed_ns=now))
