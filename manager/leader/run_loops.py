"""Run the leader's control loops from its election until it loses leadership."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Protocol

import structlog

from manager.loops.term import Term
from skep.api.errors import Unavailable
from skep.process.supervisor import LoopSupervisor
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)


class LeadershipTerms(Protocol):
    """Reports when this manager gains and loses leadership."""

    async def wait_elected(self) -> int:
        """Wait until this manager is the leader; return the term."""
        ...

    async def wait_deposed(self, term: int) -> None:
        """Wait until this manager is no longer the leader of this term."""
        ...


async def run_leader_loops(
    terms: LeadershipTerms,
    start_term: Callable[[], Term],
    supervisor: LoopSupervisor,
    prepare_term: Callable[[], Awaitable[None]] | None = None,
) -> None:
    """Run the leader's loops whenever this manager is the leader, until cancelled.

    A failed loop restarts after a back-off; each loop reads the whole state when it starts, so
    their starts are staggered. `prepare_term` runs before each term, and may write to the store.
    """
    while True:
        term_number = await terms.wait_elected()
        log.info("leader.elected", term=term_number)
        if prepare_term is not None:
            with supervisor.isolate("clocks"), suppress(Unavailable):
                await prepare_term()
        term = start_term()
        try:
            await wait_first(
                terms.wait_deposed(term_number),
                term.restart_requested.wait(),
                supervisor.run(term.loops, Unavailable, is_staggered=True),
            )
        finally:
            term.close()
            log.info("leader.stepped_down", term=term_number)
        del term  # free the loops' caches, which grow with the cluster
