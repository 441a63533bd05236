"""Add lease, identity token, image pull and volume problems to a task's reported status."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from itertools import count
from typing import Final, TypeVar

import structlog
from msgspec.structs import replace

from skep.api.errors import Expired, SkepError, Unavailable
from skep.api.types.tasks import LEASE_EXPIRING, TaskState, TaskStatus
from skep.process.backoff import Backoff, RandomSource
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

T = TypeVar("T")

TEMPORARY_ERRORS: Final = (Unavailable, Expired)
"""Errors that are retried while a task is prepared. On any other error, the task is rejected."""

_BACKOFF: Final = Backoff(initial_s=0.5, max_s=15.0)
_MAX_ERROR_LENGTH: Final = 1000


class TaskNotices:
    """A task's current problems ("notices"). They are detected again after a restart."""

    def __init__(
        self, task_id: str, clock: Clock, random: RandomSource, on_change: Callable[[], None]
    ) -> None:
        self._task_id = task_id
        self._clock = clock
        self._random = random
        self._on_change = on_change
        self._problems: dict[object, str] = {}
        self._is_lease_expiring = False

    def annotate(self, status: TaskStatus) -> TaskStatus:
        """Add the notices to a status, unless the task has ended or already has an error."""
        if status.State > TaskState.RUNNING or status.Err:
            return status
        error = "; ".join(sorted(set(self._problems.values())))[:_MAX_ERROR_LENGTH]
        message = LEASE_EXPIRING if self._is_lease_expiring else status.Message
        return replace(status, Message=message, Err=error)

    def set_problem(
        self, source: object, text: str, event: str = "task.credentials_failed"
    ) -> None:
        """Set the notice from `source`, and log it as `event`. Empty text clears the notice."""
        if text == self._problems.get(source, ""):
            return
        if text:
            log.warning(event, task_id=self._task_id, error=text)
            self._problems[source] = text
        else:
            del self._problems[source]
        self._on_change()

    def set_lease_expiring(self, is_expiring: bool) -> None:
        """Set or clear the status message that asks the managers to replace the task."""
        if is_expiring != self._is_lease_expiring:
            self._is_lease_expiring = is_expiring
            self._on_change()

    async def retry(
        self,
        prefix: str,
        attempt: Callable[[], Awaitable[T]],
        errors: tuple[type[SkepError], ...] = (SkepError,),
    ) -> T:
        """Retry with backoff while `attempt` raises one of `errors`; show each as a notice."""
        source = object()
        failures = count(1)
        try:
            while True:
                try:
                    return await attempt()
                except errors as error:
                    self.set_problem(source, f"{prefix}: {error.message}")
                await self._clock.sleep(_BACKOFF.delay_s(next(failures), self._random()))
        finally:
            self.set_problem(source, "")
