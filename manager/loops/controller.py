"""Run a leader's loop on the store: first on everything, then on each change.

A loop keeps only state that it can read from the store again. When it starts on another manager,
or has fallen behind, it looks at everything.
"""

from __future__ import annotations

import asyncio
from typing import Any, Protocol

import structlog

from manager.core.store.apply import StoreEvent
from manager.core.store.errors import LaggedBehind
from manager.core.store.query import View
from manager.core.store.watch import WatchFilter
from manager.ports.store import Store, WatchStream
from process.clock import Clock
from process.tasks import wait_first

log = structlog.get_logger(__name__)

NEVER = float("inf")


class Controller(Protocol):
    """The steps of a loop. Only `act` may await."""

    def resync(self, view: View) -> None:
        """Start again from the store's present state."""
        ...

    def on_event(self, event: StoreEvent) -> None:
        """Process one change. `store.view()` has it, and maybe later ones."""
        ...

    async def reconcile(self) -> float:
        """Do the work that is due; return the seconds until the next work without a change."""
        ...


async def run_controller(
    follower: Controller, store: Store, clock: Clock, *matches: WatchFilter[Any]
) -> None:
    """Pass changes to a follower and let it act, until cancelled.

    An idle follower acts at once; changes that arrive while it acts are passed on together.
    """
    while True:
        try:
            with store.watch(*matches) as changes:
                follower.resync(store.view())
                while True:
                    pause_s = await follower.reconcile()
                    if pause_s > 0:
                        for event in await _news(changes, clock, pause_s):
                            follower.on_event(event)
                    else:
                        await asyncio.sleep(0)
                    for events in iter(changes.poll, []):
                        for event in events:
                            follower.on_event(event)
        except LaggedBehind as error:
            log.warning("loop.lagged", loop=type(follower).__name__, reason=error.message)


async def _news(changes: WatchStream, clock: Clock, pause_s: float) -> list[StoreEvent]:
    """Return the next changes; [] if there are none within the pause."""
    if pause_s == NEVER:
        return await anext(changes)
    # The pending read is over on return, so that nobody else reads the changes.
    return await wait_first(_next(changes), _nothing_after(clock, pause_s))


async def _next(changes: WatchStream) -> list[StoreEvent]:
    return await anext(changes)


async def _nothing_after(clock: Clock, pause_s: float) -> list[StoreEvent]:
    await clock.sleep(pause_s)
    return []
