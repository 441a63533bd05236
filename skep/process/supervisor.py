"""Run named loops, restart each that fails after a back-off, and list the failures."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final, Never

import structlog

from skep.process.backoff import Backoff, RandomSource
from skep.process.clock import Clock
from skep.process.tasks import cancel, first_error, unwrap_group, wait_forever

log = structlog.get_logger(__name__)

Loop = Callable[[], Awaitable[object]]
Loops = Mapping[str, Loop]

_BACKOFF: Final = Backoff(initial_s=0.2, max_s=10.0)
# The back-off is reset once a loop has run this long without failing.
_STABLE_AFTER_S: Final = 30.0
# An expected error counts as a failure once it has interrupted a loop for this long.
_MAX_INTERRUPTION_S: Final = 60.0
# Longer than the periods of the loops, so that a loop that fails in each round stays listed.
_LISTED_FOR_S: Final = 300.0


class _NoError(Exception):
    """Never raised: the default for `expected`."""


@dataclass(frozen=True, slots=True, order=True)
class LoopFailure:
    """A loop's name, and the class of its last error. The error's text may hold a secret."""

    loop: str
    error: str

    def describe(self, owner: str) -> str:
        """Return a message about the failure; `owner` is a possessive, such as "its"."""
        return (
            f"{owner} {self.loop} loop failed with {self.error}, and was restarted: "
            "`journalctl -u skep` has the details"
        )


@dataclass(frozen=True, slots=True)
class _Attempt:
    name: str
    start_s: float
    delay_s: float = 0.0
    restarts: int = 0
    failing_since_s: float = 0.0


class LoopSupervisor:
    """Keeps loops running, so that the failure of one never ends another."""

    def __init__(
        self, clock: Clock, random: RandomSource = lambda: 0.0, backoff: Backoff = _BACKOFF
    ) -> None:
        self._clock = clock
        self._random = random
        self._backoff = backoff
        self._failures: dict[str, tuple[LoopFailure, float]] = {}

    def list_failures(self) -> list[LoopFailure]:
        """Return the loops that have failed in the last five minutes."""
        since_s = self._clock.now_s() - _LISTED_FOR_S
        return sorted(failure for failure, at_s in self._failures.values() if at_s > since_s)

    @contextmanager
    def isolate(self, name: str) -> Iterator[None]:
        """Catch an error of optional work inside a vital loop, and list it as a failure."""
        try:
            yield
        except Exception as error:
            log.exception("loop.failed", loop=name)
            self._record(name, error)

    async def run(
        self, loops: Loops, expected: type[Exception] = _NoError, *, is_staggered: bool = False
    ) -> Never:
        """Run the loops until cancelled, and restart each that raises or returns.

        An `expected` error, such as a lost connection, is a failure only if it lasts.
        With `is_staggered`, each loop starts in its own iteration of the event loop.
        """
        # Each attempt has a new task. A `TaskGroup` that fails can swallow its task's cancellation,
        # or leave it pending, so a restart within the same task might never stop.
        attempts: dict[asyncio.Task[Exception | None], _Attempt] = {}

        def start(attempt: _Attempt) -> None:
            run = self._run_attempt(attempt, loops[attempt.name])
            attempts[asyncio.create_task(run, name=attempt.name)] = attempt

        if not loops:
            await wait_forever()
        try:
            for name in loops:
                start(_Attempt(name, self._clock.now_s()))
                if is_staggered:
                    await asyncio.sleep(0)
            while True:
                await asyncio.wait(attempts, return_when=asyncio.FIRST_COMPLETED)
                for task in [task for task in attempts if task.done()]:
                    # A loop ends as cancelled if it awaits a call on a gRPC channel that closes.
                    error = None if task.cancelled() else task.result()
                    start(self._plan_restart(attempts.pop(task), error, expected))
        finally:
            await cancel(*attempts)

    def _record(self, name: str, error: Exception) -> None:
        failure = LoopFailure(name, type(unwrap_group(error)).__name__)
        self._failures[name] = failure, self._clock.now_s()

    async def _run_attempt(self, attempt: _Attempt, loop: Loop) -> Exception | None:
        if attempt.restarts:
            await self._clock.sleep(attempt.delay_s)
        try:
            await loop()
        except Exception as error:
            return error
        return None

    def _plan_restart(
        self, ended: _Attempt, error: Exception | None, expected: type[Exception]
    ) -> _Attempt:
        now_s = self._clock.now_s()
        is_repeated = ended.restarts > 0 and now_s - ended.start_s <= _STABLE_AFTER_S
        restarts = ended.restarts + 1 if is_repeated else 1
        failing_since_s = ended.failing_since_s if is_repeated else now_s
        if error is not None:
            is_expected = first_error(ExceptionGroup("", [error]), expected) is not None
            if is_expected:
                log.info("loop.interrupted", loop=ended.name, reason=str(unwrap_group(error)))
            else:
                log.error("loop.failed", loop=ended.name, exc_info=error)
            if not is_expected or now_s - failing_since_s >= _MAX_INTERRUPTION_S:
                self._record(ended.name, error)
        delay_s = self._backoff.delay_s(restarts, self._random())
        return _Attempt(ended.name, now_s + delay_s, delay_s, restarts, failing_since_s)
