"""In-memory storage for the newest version of a table: its objects and secondary indexes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from itertools import compress
from operator import ne
from typing import Final, Generic, TypeAlias

from manager.state.core.table_types import T, Table, TableIndex

MAX_TUPLE_IDS: Final = 8

Ids: TypeAlias = str | tuple[str, ...] | dict[str, None]
"""A set of ids in its most compact form: a single id, a tuple, or the keys of a dictionary."""

Changes: TypeAlias = Mapping[str, tuple[T | None, T | None]]
"""Objects by id, before and after a write; None if the object did not exist."""

_IdsByKey: TypeAlias = defaultdict[str, list[str]]
_NO_VALUES: Final = object()


class TableStorage(Generic[T]):
    """Objects by id, and ids by key for each index. Only `TableState` reads and changes it."""

    __slots__ = ("indexes", "objects", "table")

    def __init__(self, table: Table[T], items: Iterable[T] = ()) -> None:
        self.table = table
        self.objects: dict[str, T] = {}
        self.indexes: dict[str, dict[str, Ids]] = {name: {} for name in table.indexes}
        self.write({item.id: (None, item) for item in items})

    def ids(self, index: str, key: str) -> Collection[str]:
        """Return the ids indexed under `key`. The next write may mutate the result."""
        ids = self.indexes[index].get(key, ())
        return (ids,) if isinstance(ids, str) else ids

    def intersect(self, keys: Mapping[str, str]) -> list[str]:
        """Return the ids that match all the given index keys."""
        smallest, *others = sorted(map(self.ids, keys, keys.values()), key=len)
        ids: Iterable[str] = smallest
        for other in others:
            ids = filter(other.__contains__, ids)
        return list(ids)

    def write(self, changes: Changes[T]) -> None:
        """Store the new objects, and update the indexes."""
        objects = self.objects
        created: list[T] = []
        removed: list[T] = []
        before: list[T] = []
        after: list[T] = []
        for old, new in changes.values():
            if new is not None:
                objects[new.id] = new
                if old is None:
                    created.append(new)
                else:
                    before.append(old)
                    after.append(new)
            elif old is not None:
                del objects[old.id]
                removed.append(old)
        for name, index in self.table.indexes.items():
            if before:
                _move_ids(self.indexes[name], index, before, after)
            if removed:
                _remove_ids(self.indexes[name], _group_ids(removed, index))
            if created:
                _add_ids(self.indexes[name], _group_ids(created, index))


def _group_ids(items: list[T], index: TableIndex[T]) -> _IdsByKey:
    """Group object ids by index key, computing the keys once per run of equal field values."""
    ids_by_key: _IdsByKey = defaultdict(list)
    last_values: object = _NO_VALUES
    for item, values in zip(items, map(index.values, items), strict=True):
        if values != last_values:
            last_values, keys = values, index.keys(item)
        for key in keys:
            ids_by_key[key].append(item.id)
    return ids_by_key


def _move_ids(sets: dict[str, Ids], index: TableIndex[T], before: list[T], after: list[T]) -> None:
    """Reindex the updated objects whose indexed fields have changed."""
    is_changed = list(map(ne, map(index.values, before), map(index.values, after)))
    if any(is_changed):
        old = _group_ids(list(compress(before, is_changed)), index)
        new = _group_ids(list(compress(after, is_changed)), index)
        if old != new:  # most spec changes do not affect the index keys
            _remove_ids(sets, old)
            _add_ids(sets, new)


def _add_ids(sets: dict[str, Ids], ids_by_key: _IdsByKey) -> None:
    for key, added in ids_by_key.items():
        ids = sets.get(key)
        if ids is None:
            sets[key] = added[0] if len(added) == 1 else _pack(dict.fromkeys(added))
        elif isinstance(ids, dict):
            for object_id in added:
                ids[object_id] = None
        else:
            sets[key] = _pack(
                dict.fromkeys((ids, *added) if isinstance(ids, str) else (*ids, *added))
            )


def _remove_ids(sets: dict[str, Ids], ids_by_key: _IdsByKey) -> None:
    for key, removed in ids_by_key.items():
        ids = sets[key]
        if not isinstance(ids, dict):
            ids = dict.fromkeys((ids,) if isinstance(ids, str) else ids)
        for object_id in removed:
            ids.pop(object_id, None)
        if ids:
            sets[key] = _pack(ids)
        else:
            del sets[key]


def _pack(ids: dict[str, None]) -> Ids:
    if len(ids) > MAX_TUPLE_IDS:
        return ids
    return next(iter(ids)) if len(ids) == 1 else tuple(ids)
