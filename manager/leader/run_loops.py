"""Run the leader's control loops from its election until it loses leadership."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Protocol

import structlog

from skep.api.errors import Unavailable
from skep.process.backoff import Backoff
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

Loop = Callable[[], Awaitable[None]]

_BACKOFF = Backoff(initial_s=0.2, max_s=10.0)
# The back-off is reset once a loop has run this long without failing.
_STABLE_AFTER_S = 30.0


class LeadershipTerms(Protocol):
    """Reports when this manager gains and loses leadership."""

    async def wait_elected(self) -> int:
        """Wait until this manager is the leader; return the term."""
        ...

    async def wait_deposed(self, term: int) -> None:
        """Wait until this manager is no longer the leader of this term."""
        ...


class TermLoops:
    """The loops of one leadership term, and a `close` callback for when the term ends."""

    def __init__(self, loops: Mapping[str, Loop], close: Callable[[], None]) -> None:
        self.loops = loops
        self.close = close


async def run_leader_loops(
    terms: LeadershipTerms, start_term: Callable[[], TermLoops], clock: Clock
) -> None:
    """Run the leader's loops whenever this manager is the leader, until cancelled.

    A failed loop restarts after a back-off; each loop reads the whole state when it starts.
    """
    while True:
        term_number = await terms.wait_elected()
        log.info("leader.elected", term=term_number)
        term = start_term()
        try:
            await _run_term(term, terms.wait_deposed(term_number), clock)
        finally:
            term.close()
            log.info("leader.stepped_down", term=term_number)
        del term  # free the loops' caches, which grow with the cluster


async def _run_term(term: TermLoops, deposed: Awaitable[None], clock: Clock) -> None:
    ended = asyncio.Event()
    async with asyncio.TaskGroup() as group:
        tasks = [
            group.create_task(_supervise(name, loop, clock, position, ended))
            for position, (name, loop) in enumerate(term.loops.items())
        ]
        try:
            await deposed
        finally:
            ended.set()
        for task in tasks:
            task.cancel()


async def _supervise(
    name: str, loop: Loop, clock: Clock, position: int, term_ended: asyncio.Event
) -> None:
    for _ in range(position):  # stagger the starts: many loops begin by reading all nodes
        await asyncio.sleep(0)
    failures = 0
    while True:
        started_s = clock.now_s()
        try:
            await loop()
        except Unavailable as error:
            log.info("loop.interrupted", loop=name, reason=error.message)
        except Exception:
            log.exception("loop.failed", loop=name)
        # Stepping down fails pending writes, and a loop's `TaskGroup` then raises their error
        # instead of the cancellation. Restarting that loop would block the next term.
        if term_ended.is_set():
            return
        failures = 1 if clock.now_s() - started_s > _STABLE_AFTER_S else failures + 1
        await clock.sleep(_BACKOFF.delay_s(failures))
