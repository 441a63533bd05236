"""Tune the garbage collector so that it scans the store's objects at most once.

These objects have no reference cycles, and a full collection of a million objects would pause the
process for a second.
"""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from typing import Final

from manager.leader.run_loops import LeadershipTerms
from manager.state.replicated_store import ReplicatedStore
from skep.process.clock import Clock
from skep.process.tasks import wait_first

# Net allocations between collections of the youngest generation. Few objects are in reference
# cycles, and Python's default of 700 costs a tenth of the manager's CPU time under load.
_GEN0_THRESHOLD: Final = 20_000
FREEZE_AFTER_CHANGES: Final = 2_000
"""Surviving objects are frozen after this many changes of the store. That also freezes all other
objects that are alive at that moment, so it should not happen too often."""
COLLECT_DELAY_S: Final = 10.0


@contextmanager
def tuned_gc(store: ReplicatedStore) -> Iterator[None]:
    """Tune the collector during the block."""
    unfrozen_count = 0

    @contextmanager
    def freeze_if_due(change_count: int) -> Iterator[None]:
        nonlocal unfrozen_count
        unfrozen_count += change_count
        if unfrozen_count < FREEZE_AFTER_CHANGES:
            yield
            return
        unfrozen_count = 0
        gc.collect(1)  # collect first, since frozen garbage is never collected
        yield
        gc.freeze()

    thresholds = gc.get_threshold()
    gc.set_threshold(_GEN0_THRESHOLD)
    store.around_apply = freeze_if_due
    try:
        yield
    finally:
        store.around_apply = nullcontext
        gc.set_threshold(*thresholds)


async def collect_after_terms(terms: LeadershipTerms, clock: Clock) -> None:
    """Collect frozen garbage some time after each loss of leadership, until cancelled.

    A term's loops and sessions form reference cycles, and hold large caches. The collection
    scans the whole state, so only a follower runs it, once the election is over.
    """
    while True:
        await terms.wait_deposed(await terms.wait_elected())
        new_term: int | None = await wait_first(terms.wait_elected(), clock.sleep(COLLECT_DELAY_S))
        if new_term is None:
            gc.unfreeze()
            gc.collect()
            gc.freeze()
