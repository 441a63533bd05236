"""Run the leader's loops from election until the loss of leadership."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Protocol

import structlog

from api.errors import Unavailable
from process.clock import Clock

log = structlog.get_logger(__name__)

Loop = Callable[[], Awaitable[None]]

_FIRST_PAUSE_S = 0.1
_LONGEST_PAUSE_S = 10.0
# After this time without a failure, a loop's next failure counts as its first.
_SETTLED_S = 30.0


class LeadershipTerms(Protocol):
    """Tells when this manager gains and loses leadership."""

    async def wait_elected(self) -> int:
        """Wait until this manager leads; return the term."""
        ...

    async def wait_deposed(self, term: int) -> None:
        """Wait until this manager no longer leads in this term."""
        ...


class Term:
    """The objects that live for one term of leadership. `close` is always called at the end."""

    def __init__(self, loops: Mapping[str, Loop], close: Callable[[], None]) -> None:
        self.loops = loops
        self.close = close


async def run_leader_loops(terms: LeadershipTerms, begin: Callable[[], Term], clock: Clock) -> None:
    """Run the leader's loops whenever this manager leads, until cancelled.

    A failed loop restarts after a pause; each loop reads the whole state when it starts.
    """
    while True:
        number = await terms.wait_elected()
        log.info("leader.elected", term=number)
        term = begin()
        try:
            await _run(term, terms.wait_deposed(number), clock)
        finally:
            term.close()
            log.info("leader.stepped_down", term=number)


async def _run(term: Term, lost: Awaitable[None], clock: Clock) -> None:
    async with asyncio.TaskGroup() as group:
        tasks = [
            group.create_task(_supervised(name, loop, clock)) for name, loop in term.loops.items()
        ]
        await lost
        for task in tasks:
            task.cancel()


async def _supervised(name: str, loop: Loop, clock: Clock) -> None:
    failures = 0
    while True:
        began_s = clock.now_s()
        try:
            await loop()
        except Unavailable as error:
            log.info("loop.interrupted", loop=name, reason=error.message)
        except Exception:
            log.exception("loop.failed", loop=name)
        failures = 1 if clock.now_s() - began_s > _SETTLED_S else failures + 1
        await clock.sleep(min(_FIRST_PAUSE_S * 2**failures, _LONGEST_PAUSE_S))
