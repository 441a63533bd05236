"""Start a control loop only once it has work, so that an unused feature is never imported."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

from manager.state.core.errors import LaggedBehind
from manager.state.core.tables import T, Table
from manager.state.core.watch import WatchFilter
from manager.state.replicated_store import ReplicatedStore


async def run_on_demand(
    store: ReplicatedStore,
    table: Table[T],
    is_relevant: Callable[[T], bool],
    run: Callable[[], Awaitable[None]],
) -> None:
    """Wait until a table has a relevant object, and then call `run`."""
    await wait_for_object(store, table, is_relevant)
    await run()


async def wait_for_object(
    store: ReplicatedStore, table: Table[T], is_relevant: Callable[[T], bool]
) -> None:
    """Wait until a table has a relevant object."""
    while not any(map(is_relevant, store.view().rows(table).scan())):
        with suppress(LaggedBehind), store.watch(WatchFilter(table, where=is_relevant)) as changes:
            await anext(changes)
