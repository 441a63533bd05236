"""Copy-on-write drafts of the store's state.

Creating a draft is O(1). It reads its own writes, and `freeze` turns it into the next state. The
original state does not change.

Writes are buffered in a dictionary, and merged into the persistent maps together: when an index is
read, and at the end. An object that an entry writes several times is thus indexed once.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any, Generic

from immutables import Map

from manager.core.store.state import Ids, StoreState, TableState, with_ids, without_ids
from manager.core.store.tables import T, Table


class TableDraft(Generic[T]):
    """A draft of one table."""

    __slots__ = ("_state", "_writes", "table")

    def __init__(self, base: TableState[T]) -> None:
        self.table: Table[T] = base.table
        self._state = base
        self._writes: dict[str, T | None] = {}

    def get(self, object_id: str) -> T | None:
        """Return the object as last written, or None."""
        writes = self._writes
        return writes[object_id] if object_id in writes else self._state.objects.get(object_id)

    def ids(self, index: str, key: str) -> Collection[str]:
        """Return the ids of the objects with this key, in no particular order."""
        return self.freeze().ids(index, key)

    def all(self) -> Iterable[T]:
        """Return all objects, in no particular order."""
        return self.freeze().all()

    def size(self) -> int:
        """Return the number of objects."""
        return self.freeze().size()

    def put(self, object_id: str, item: T | None) -> None:
        """Write an object; None removes it."""
        self._writes[object_id] = item

    def freeze(self) -> TableState[T]:
        """Return the table in its current state. The draft stays usable."""
        if self._writes:
            self._state = _merge_writes(self._state, self._writes)
            self._writes = {}
        return self._state


def _merge_writes(state: TableState[T], writes: dict[str, T | None]) -> TableState[T]:
    table, objects = state.table, state.objects.mutate()
    created: list[T] = []
    removed: list[T] = []
    moved: list[tuple[T, T]] = []
    indexed_values = table.indexed_values
    for object_id, new in writes.items():
        old = objects.get(object_id)
        if new is not None:
            objects[new.id] = new
            if old is None:
                created.append(new)
            elif indexed_values(old) != indexed_values(new):
                moved.append((old, new))
        elif old is not None:
            del objects[object_id]
            removed.append(old)
    is_indexed = not (created or removed or moved)
    indexes = state.indexes if is_indexed else _reindex(state, created, removed, moved)
    return TableState(table, objects.finish(), indexes)


def _reindex(
    state: TableState[T], created: list[T], removed: list[T], moved: list[tuple[T, T]]
) -> dict[str, Map[str, Ids]]:
    """Return the indexes after these changes. `moved` has objects with a changed indexed field."""
    indexes = dict(state.indexes)
    for name, index in state.table.indexes.items():
        keys, values = index.keys, index.values
        leaving, entering = removed.copy(), created.copy()
        for old, new in moved:
            if values(old) != values(new) and keys(old) != keys(new):
                leaving.append(old)
                entering.append(new)
        if leaving and (ids_by_key := _group_ids(leaving, keys)):
            indexes[name] = _update_index(indexes[name], ids_by_key, without_ids)
        if entering and (ids_by_key := _group_ids(entering, keys)):
            indexes[name] = _update_index(indexes[name], ids_by_key, with_ids)
    return indexes


def _group_ids(items: Iterable[T], keys: Callable[[T], Sequence[str]]) -> dict[str, list[str]]:
    ids_by_key: dict[str, list[str]] = {}
    for item in items:
        for key in keys(item):
            if key in ids_by_key:
                ids_by_key[key].append(item.id)
            else:
                ids_by_key[key] = [item.id]
    return ids_by_key


def _update_index(
    sets: Map[str, Ids],
    ids_by_key: dict[str, list[str]],
    combine: Callable[[Ids, Sequence[str]], Ids],
) -> Map[str, Ids]:
    mutation = sets.mutate()
    for key, ids in ids_by_key.items():
        if combined := combine(mutation.get(key, ()), ids):
            mutation[key] = combined
        else:
            del mutation[key]
    return mutation.finish()


class StoreDraft:
    """Drafts of all tables; unused tables stay shared with the original state."""

    __slots__ = ("_base", "_tables", "schema")

    def __init__(self, base: StoreState) -> None:
        self._base = base
        self.schema = base.schema
        self._tables: dict[str, TableDraft[Any]] = {}

    @property
    def base(self) -> StoreState:
        """The state from which the draft was created."""
        return self._base

    def table(self, table: Table[T]) -> TableDraft[T]:
        """Return the draft of one table."""
        draft = self._tables.get(table.kind)
        if draft is None:
            draft = self._tables[table.kind] = TableDraft(self._base.tables[table.kind])
        return draft

    def freeze(self, *, version: int, sequence: int) -> StoreState:
        """Return the current state."""
        changed = {kind: draft.freeze() for kind, draft in self._tables.items()}
        return StoreState(version, sequence, {**self._base.tables, **changed}, self.schema)
