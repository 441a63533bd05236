"""Watches on the store: subscriptions to change events, with a limited history for replay.

Publishing takes O(events + matching watchers), not O(events * watchers). Watchers of a whole kind
share one list of events, and filter it when they read. Watchers of an id or an index key are looked
up by that key.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import filterfalse, takewhile
from operator import attrgetter
from typing import Any, Final, Generic, TypeAlias

from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.errors import LaggedBehind
from manager.state.core.table_types import T, Table
from manager.state.core.tables import TABLES

MAX_HISTORY_EVENTS: Final = 2_000
MAX_PENDING_EVENTS: Final = 50_000

ANY_ACTION: Final = frozenset(Action)

_get_kind = attrgetter("kind")

RoutingKey: TypeAlias = tuple[str, str, str]
"""A routing key: (object kind, index name, key). A watch on one object uses the index "id"."""


@dataclass(frozen=True, slots=True)
class WatchFilter(Generic[T]):
    """A filter for events: by table, actions, id, index keys and predicate.

    `keys` refers to the table's indexes. An object matches if it had the key before the change or
    has it afterwards, so a watcher of a node also sees tasks that leave the node. `where` runs when
    the watcher reads, not when the store writes.
    """

    table: Table[T]
    actions: frozenset[Action] = ANY_ACTION
    id: str | None = None
    keys: Mapping[str, str] = field(default_factory=dict)
    where: Callable[[T], bool] | None = None

    @property
    def accepts_all(self) -> bool:
        """Whether the filter accepts all events of its table."""
        return (
            self.actions == ANY_ACTION and self.id is None and not self.keys and self.where is None
        )

    def accepts(self, event: StoreEvent) -> bool:
        """Return whether the filter accepts this event."""
        return (
            event.kind == self.table.kind
            and event.action in self.actions
            and (self.id is None or event.object.id == self.id)
            and (not self.keys or self._has_keys(event))
            and (self.where is None or self.where(event.object))
        )

    def route(self) -> RoutingKey | None:
        """Return the key under which the watcher is registered; None if it watches a whole kind."""
        if self.id is not None:
            return (self.table.kind, "id", self.id)
        for name, key in self._normalized_keys():
            return (self.table.kind, name, key)
        return None

    def _has_keys(self, event: StoreEvent) -> bool:
        return all(
            key in _list_index_keys(self.table, name, event)
            for name, key in self._normalized_keys()
        )

    def _normalized_keys(self) -> Iterable[tuple[str, str]]:
        for name, key in self.keys.items():
            yield name, key.lower() if self.table.indexes[name].ignores_case else key


class Mailbox:
    """A bounded queue of a watcher's unread events, with one list of events per command.

    `wake` is called when an empty mailbox receives events. Watchers of whole kinds share the queued
    lists, so `take` returns a copy.
    """

    def __init__(
        self, filters: Sequence[WatchFilter[Any]], wake: Callable[[], None], limit: int
    ) -> None:
        self.filters = tuple(filters)
        self._unfiltered_kinds = frozenset(
            watch_filter.table.kind for watch_filter in filters if watch_filter.accepts_all
        )
        self._accepts_all = all(watch_filter.accepts_all for watch_filter in filters)
        self._wake = wake
        self._limit = limit
        self._pending: deque[list[StoreEvent]] = deque()
        self._count = 0
        self._lag_reason: str | None = None

    def put(self, events: list[StoreEvent]) -> None:
        """Queue a command's events. On overflow, drop all events and mark the watcher as lagged."""
        if self._lag_reason is not None:
            return
        if self._count + len(events) > self._limit:
            self.mark_lagged(f"more than {self._limit} events are unread")
            return
        self._pending.append(events)
        self._count += len(events)
        if len(self._pending) == 1:
            self._wake()

    def mark_lagged(self, reason: str) -> None:
        """Drop all unread events; the next read raises LaggedBehind."""
        self._lag_reason = reason
        self._pending.clear()
        self._count = 0
        self._wake()

    def take(self) -> list[StoreEvent]:
        """Return the matching events of the oldest command that has any; [] if there is none.

        Errors:  LaggedBehind.
        """
        if self._lag_reason is not None:
            raise LaggedBehind(self._lag_reason)
        while self._pending:
            events = self._pending.popleft()
            self._count -= len(events)
            if self._accepts_all:
                return events.copy()
            accepts = self.filters[0].accepts if len(self.filters) == 1 else self._accepts
            if matching := list(filter(accepts, events)):
                return matching
        return []

    def _accepts(self, event: StoreEvent) -> bool:
        if event.kind in self._unfiltered_kinds:
            return True
        return any(watch_filter.accepts(event) for watch_filter in self.filters)


class Watchers:
    """All mailboxes, and a history of recent events that begins after `start_version`."""

    def __init__(self, start_version: int, history_events: int = MAX_HISTORY_EVENTS) -> None:
        self._oldest_version = start_version
        self._history: deque[tuple[int, Sequence[StoreEvent]]] = deque()
        self._history_events = history_events
        self._history_size = 0
        self._by_kind: dict[frozenset[str], dict[Mailbox, None]] = {}
        self._by_key: dict[RoutingKey, dict[Mailbox, None]] = {}
        self._index_refcounts: dict[str, dict[str, int]] = {}

    @property
    def history_start(self) -> int:
        """The oldest version from which events can be replayed."""
        return self._oldest_version

    def add(
        self,
        filters: Sequence[WatchFilter[Any]],
        wake: Callable[[], None],
        *,
        since: int | None = None,
        limit: int = MAX_PENDING_EVENTS,
    ) -> Mailbox:
        """Return a mailbox for future events, or for all events after the version `since`.

        Errors:  LaggedBehind if the history no longer reaches back to `since`.
        """
        assert filters, "a watcher needs at least one filter"
        mailbox = Mailbox(filters, wake, limit)
        if since is not None:
            self._replay(mailbox, since)
        routes = [watch_filter.route() for watch_filter in filters]
        if None in routes:
            self._by_kind.setdefault(_watched_kinds(mailbox), {})[mailbox] = None
        else:
            for route in routes:
                assert route is not None
                self._by_key.setdefault(route, {})[mailbox] = None
                self._adjust_index_refcount(route, 1)
        return mailbox

    def remove(self, mailbox: Mailbox) -> None:
        """Remove a mailbox."""
        kinds = _watched_kinds(mailbox)
        if self._by_kind.get(kinds, {}).pop(mailbox, mailbox) is None:
            if not self._by_kind[kinds]:
                del self._by_kind[kinds]
            return
        for watch_filter in mailbox.filters:
            if (route := watch_filter.route()) is None:
                continue
            if mailbox in self._by_key.get(route, {}):
                del self._by_key[route][mailbox]
                if not self._by_key[route]:
                    del self._by_key[route]
            self._adjust_index_refcount(route, -1)

    def publish(self, version: int, events: Sequence[StoreEvent]) -> None:
        """Deliver a command's events to the matching watchers, without waiting for them."""
        if not events:
            return
        self._add_to_history(version, events)
        changed_kinds = frozenset(map(_get_kind, events))
        selections = {changed_kinds: list(events)}
        for kinds in filterfalse(changed_kinds.isdisjoint, self._by_kind):
            selected_kinds = kinds & changed_kinds
            if selected_kinds not in selections:
                selections[selected_kinds] = [event for event in events if event.kind in kinds]
            for mailbox in self._by_kind[kinds]:
                mailbox.put(selections[selected_kinds])
        if self._by_key:
            self._publish_by_key(events)

    def restart(self, version: int) -> None:
        """Reset the history after a snapshot was restored, and mark every watcher as lagged."""
        self._oldest_version = version
        self._history.clear()
        self._history_size = 0
        groups = [*self._by_kind.values(), *self._by_key.values()]
        for mailbox in {mailbox: None for group in groups for mailbox in group}:
            mailbox.mark_lagged("the state was replaced as a whole")

    def replaced_since(self, table: Table[T], object_id: str, version: int) -> list[T]:
        """Return the earlier states of an object that were overwritten after `version`."""
        newer = list(takewhile(lambda item: item[0] > version, reversed(self._history)))
        return [
            event.old
            for _, events in reversed(newer)
            for event in events
            if event.kind == table.kind and event.old is not None and event.old.id == object_id
        ]

    def _publish_by_key(self, events: Sequence[StoreEvent]) -> None:
        by_mailbox: dict[Mailbox, list[StoreEvent]] = {}
        for event in events:
            for route in self._routes(event):
                for mailbox in self._by_key.get(route, ()):
                    matching = by_mailbox.setdefault(mailbox, [])
                    if not matching or matching[-1] is not event:
                        matching.append(event)
        for mailbox, matching in by_mailbox.items():
            mailbox.put(matching)

    def _routes(self, event: StoreEvent) -> Iterable[RoutingKey]:
        table = TABLES[event.kind]
        for name in self._index_refcounts.get(event.kind, ()):
            if name == "id":
                yield (event.kind, name, event.object.id)
            else:
                for key in dict.fromkeys(_list_index_keys(table, name, event)):
                    yield (event.kind, name, key)

    def _adjust_index_refcount(self, route: RoutingKey, delta: int) -> None:
        kind, name, _ = route
        refcounts = self._index_refcounts.setdefault(kind, {})
        refcounts[name] = refcounts.get(name, 0) + delta
        if not refcounts[name]:
            del refcounts[name]

    def _add_to_history(self, version: int, events: Sequence[StoreEvent]) -> None:
        self._history.append((version, events))
        self._history_size += len(events)
        while self._history_size > self._history_events:
            self._oldest_version, evicted = self._history.popleft()
            self._history_size -= len(evicted)

    def _replay(self, mailbox: Mailbox, since: int) -> None:
        if since < self._oldest_version:
            raise LaggedBehind(f"changes after version {since} are no longer available")
        kinds = _watched_kinds(mailbox)
        for version, events in self._history:
            if version > since and (matching := [event for event in events if event.kind in kinds]):
                mailbox.put(matching)


def _watched_kinds(mailbox: Mailbox) -> frozenset[str]:
    return frozenset(watch_filter.table.kind for watch_filter in mailbox.filters)


def _list_index_keys(table: Table[Any], name: str, event: StoreEvent) -> Sequence[str]:
    """Return the object's keys before and after the change."""
    keys = table.indexes[name].keys
    if event.old is None or event.old is event.object:
        return keys(event.object)
    return [*keys(event.object), *keys(event.old)]
