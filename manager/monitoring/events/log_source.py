"""Produce the events of cluster objects and tasks from the changes in the Raft log.

The store keeps the changes of the latest log entries in memory, as its *history*. A reader's
position is the index of a log entry. If that entry is no longer in the history, the reader gets a
*gap*: a synthetic event that reports the loss of earlier events.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator
from contextlib import suppress
from functools import cache, partial
from typing import Any

from manager.monitoring.events.core.changes import convert_entry
from manager.monitoring.events.core.cursor import EventPosition
from manager.monitoring.events.core.filters import EventFilter
from manager.monitoring.events.core.updates import Update, build_gap
from manager.monitoring.events.docker_events import EVENT_TABLES
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.errors import LaggedBehind
from manager.state.core.tables import NODES, TABLES, TASKS
from manager.state.core.watch import MAX_HISTORY_EVENTS, WatchFilter
from manager.state.replicated_store import ReplicatedStore, StoreWatch

_FILTERS: list[WatchFilter[Any]] = [WatchFilter(table) for table in (*EVENT_TABLES, TASKS)]


def find_position(store: ReplicatedStore, since_ns: int) -> EventPosition:
    """Return the position of the first event at or after a time.

    If the history begins after that time, events may have been lost. In that case, return the start
    of the log, so that the reader gets a gap.
    """
    earlier = (change.version for change in _read_history(store) if change.time_ns < since_ns)
    return EventPosition(max(earlier, default=0) + 1)


def list_node_removals(store: ReplicatedStore, position: EventPosition) -> list[StoreEvent]:
    """Return the node removals in the history at or after a position."""
    removals = _read_history(store, WatchFilter(NODES, frozenset({Action.REMOVE})))
    return [removal for removal in removals if removal.version >= position.entry]


async def follow_log(
    store: ReplicatedStore, position: EventPosition, event_filter: EventFilter
) -> AsyncGenerator[list[Update], None]:
    """Yield batches of events starting at `position`, and then wait for new events.

    The first batch is yielded immediately. Every batch, even without events, ends with a position.
    """
    while True:  # after a slow reader has missed changes, start again with a gap
        updates = []
        if position.entry <= store.history_start:
            updates.append(_build_gap(store))
            position = EventPosition(store.history_start + 1)
        with suppress(LaggedBehind), store.watch(*_FILTERS, since=position.entry - 1) as watch:
            changes = watch.poll()
            while True:
                entries, last_index = _read_entries(store, watch, changes)
                find_object = cache(partial(_find_object, store))
                for entry in entries:
                    updates += convert_entry(entry, find_object, position, event_filter)
                position = EventPosition(last_index + 1)
                yield [*updates, Update(position=position)]
                updates, changes = [], await anext(watch)


def _read_entries(
    store: ReplicatedStore, watch: StoreWatch, changes: list[StoreEvent]
) -> tuple[list[list[StoreEvent]], int]:
    """Return a batch of changes, grouped by log entry, and the last log index that it covers.

    changes: the first entry's changes, which the caller has already read from `watch`.
    """
    entries, count = [], 0
    while changes:
        entries.append(changes)
        count += len(changes)
        if count > MAX_HISTORY_EVENTS:
            return entries, changes[0].version
        changes = watch.poll()
    return entries, store.view().version


def _build_gap(store: ReplicatedStore) -> Update:
    """Return a gap event that advances the reader to the oldest entry in the history."""
    oldest = next(_read_history(store), None)
    message = (
        "earlier events of objects and tasks are lost: "
        f"this manager's history begins after log entry {store.history_start}"
    )
    gap = build_gap("lost", message, oldest.time_ns if oldest else store.now_ns(), None)
    return Update(gap, EventPosition(store.history_start + 1))


def _find_object(store: ReplicatedStore, kind: str, object_id: str) -> Any:
    """Return an object; if it was removed, its last state in the history, or else None."""
    table = TABLES[kind]
    if (current := store.view().rows(table).get(object_id)) is not None:
        return current
    states = [change.object for change in _read_history(store, WatchFilter(table, id=object_id))]
    return states[-1] if states else None


def _read_history(store: ReplicatedStore, *filters: WatchFilter[Any]) -> Iterator[StoreEvent]:
    """Return the matching changes in the history, oldest first."""
    with store.watch(*(filters or _FILTERS), since=store.history_start) as watch:
        return iter([change for changes in iter(watch.poll, []) for change in changes])
