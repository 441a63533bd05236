"""The steps of a run: faults, requests, containers, and the log events of all processes."""

from __future__ import annotations

import hashlib
import logging
import sys
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

import structlog

from skep.api.errors import SkepError
from skep.process.tasks import unwrap_group
from tests.sim.cluster.scheduler import Scheduler
from tests.sim.cluster.supervisor import InjectedError


class Step(NamedTuple):
    """One line of a trace."""

    time_s: float
    actor: str
    event: str
    details: str

    def __str__(self) -> str:
        return f"{self.time_s:9.3f} {self.actor:<13} {self.event} {self.details}"


class Trace:
    """on_bug:  is given the traceback of a logged error that Skep does not define."""

    def __init__(self, scheduler: Scheduler, on_bug: Callable[[str], None]) -> None:
        self.steps: list[Step] = []
        self._scheduler = scheduler
        self._start_s = scheduler.now_s
        self._on_bug = on_bug

    def add(self, actor: str, event: str, details: str = "") -> None:
        self.steps.append(Step(self._scheduler.now_s - self._start_s, actor, event, details))

    def compute_digest(self) -> str:
        """Return a hash of the steps. It omits the details, which may name keys and files."""
        return hashlib.sha256(repr([step[:3] for step in self.steps]).encode()).hexdigest()[:16]

    @contextmanager
    def capture_logs(self) -> Iterator[None]:
        """Record Skep's log events as steps while the block runs."""
        previous = structlog.get_config()
        structlog.configure(
            processors=[self._add_log_event],
            wrapper_class=structlog.make_filtering_bound_logger(logging.INFO),
        )
        try:
            yield
        finally:
            structlog.configure(**previous)

    def _add_log_event(self, _logger, _level, fields):
        event, error = fields.pop("event"), fields.pop("exc_info", None)
        if error is True:
            error = sys.exception()
        if error:
            fields["error"] = repr(error)
        actor = str(self._scheduler.current)
        self.add(actor, event, " ".join(f"{key}={value}" for key, value in fields.items()))
        if error and not isinstance(unwrap_group(error), SkepError | InjectedError):
            self._on_bug(f"{actor} logged {event}\n{''.join(traceback.format_exception(error))}")
        raise structlog.DropEvent
