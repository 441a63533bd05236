"""The cluster's whole state at one version. It is immutable, so views need no copy."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeAlias

from immutables import Map

from manager.core.store.tables import TABLES, T, Table

FIRST_SCHEMA = 1

MAX_TUPLE_IDS = 24
"""The largest set of ids kept as a tuple, which is smaller than a map and faster to copy."""

Ids: TypeAlias = "str | tuple[str, ...] | Map[str, None]"
"""A set of ids: its only id, a sorted tuple if it is small, else a persistent map without values.

The representation depends on the size only, not on the set's history.
"""


def ids_of(ids: Ids) -> Collection[str]:
    """Return the set's ids as a collection."""
    return (ids,) if isinstance(ids, str) else ids


def with_ids(ids: Ids, added: Sequence[str]) -> Ids:
    """Return a set with at least one more id, which it does not have yet."""
    if isinstance(ids, Map):
        return ids.update(dict.fromkeys(added)) if len(added) > 1 else ids.set(added[0], None)
    if len(added) > 1 or isinstance(ids, str) or len(ids) == MAX_TUPLE_IDS:
        return _pack({*ids_of(ids), *added})
    if not ids:
        return added[0]
    position = bisect_left(ids, added[0])
    return (*ids[:position], added[0], *ids[position:])


def without_ids(ids: Ids, removed: Sequence[str]) -> Ids:
    """Return a set without some of its ids."""
    if not isinstance(ids, Map):
        return _pack({*ids_of(ids)}.difference(removed))
    mutation = ids.mutate()
    for object_id in removed:
        mutation.pop(object_id, None)
    remaining = mutation.finish()
    return remaining if len(remaining) > MAX_TUPLE_IDS else _pack(remaining)


def _pack(ids: Collection[str]) -> Ids:
    if len(ids) > MAX_TUPLE_IDS:
        return Map(dict.fromkeys(ids))
    return min(ids) if len(ids) == 1 else tuple(sorted(ids))


@dataclass(frozen=True, slots=True)
class TableState(Generic[T]):
    """An immutable table: objects by id, and ids by key for each index."""

    table: Table[T]
    objects: Map[str, T]
    indexes: Mapping[str, Map[str, Ids]]

    def get(self, object_id: str) -> T | None:
        """Return the object, or None."""
        return self.objects.get(object_id)

    def ids(self, index: str, key: str) -> Collection[str]:
        """Return the ids of the objects with this key, in no particular order."""
        return ids_of(self.indexes[index].get(key, ()))

    def all(self) -> Iterable[T]:
        """Return all objects, in no particular order."""
        return self.objects.values()

    def size(self) -> int:
        """Return the number of objects."""
        return len(self.objects)


@dataclass(frozen=True, slots=True)
class StoreState:
    """All tables after a command.

    `version` is the log index of the last command with an effect. `sequence` counts these commands;
    a command is a no-op unless it carries the next sequence number. `schema` is the newest schema
    used so far, which all managers can read.
    """

    version: int
    sequence: int
    tables: Mapping[str, TableState[Any]]
    schema: int = FIRST_SCHEMA


def empty_table(table: Table[T]) -> TableState[T]:
    """Return a table without objects."""
    return TableState(table, Map(), {name: Map() for name in table.indexes})


def empty_state() -> StoreState:
    """Return the state of a new cluster."""
    return StoreState(0, 0, {kind: empty_table(table) for kind, table in TABLES.items()})
