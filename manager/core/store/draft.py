"""Copy-on-write drafts of the store's state.

Creating a draft is O(1). It reads its own writes, and `freeze` turns it into the next state. The
original state does not change.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Generic, TypeVar, cast

from immutables import Map, MapMutation

from manager.core.store.state import MAX_TUPLE_IDS, Ids, StoreState, TableState, ids_of
from manager.core.store.tables import T, Table

V = TypeVar("V")


class _MapDraft(Generic[V]):
    """A persistent map that is mutated in place until `freeze` is called."""

    __slots__ = ("_map", "_mutation")

    def __init__(self, base: Map[str, V]) -> None:
        self._map = base
        self._mutation: MapMutation[str, V] | None = None

    def get(self, key: str) -> V | None:
        return self._map.get(key) if self._mutation is None else self._mutation.get(key)

    def put(self, key: str, value: V) -> None:
        if self._mutation is None:
            self._mutation = self._map.mutate()
        self._mutation[key] = value

    def drop(self, key: str) -> None:
        if self._mutation is None:
            self._mutation = self._map.mutate()
        del self._mutation[key]

    def freeze(self) -> Map[str, V]:
        if self._mutation is not None:
            self._map = self._mutation.finish()
            self._mutation = None
        return self._map


class _IndexDraft:
    """A draft of one index: sets of ids by key. Large sets are mutated in place until read."""

    __slots__ = ("_mutations", "_sets")

    def __init__(self, base: Map[str, Ids]) -> None:
        self._sets = _MapDraft(base)
        self._mutations: dict[str, MapMutation[str, None]] = {}

    def add(self, key: str, object_id: str) -> None:
        mutation = self._mutations.get(key)
        if mutation is not None:
            mutation[object_id] = None
            return
        ids = self._sets.get(key)
        if ids is None:
            self._sets.put(key, (object_id,))
        elif isinstance(ids, tuple) and len(ids) < MAX_TUPLE_IDS:
            self._sets.put(key, _insert_sorted(ids, object_id))
        else:
            self._start_mutation(key, ids)[object_id] = None

    def discard(self, key: str, object_id: str) -> None:
        mutation = self._mutations.get(key)
        if mutation is None:
            ids = self._sets.get(key)
            assert ids is not None
            if isinstance(ids, tuple):
                self._store(key, tuple(other_id for other_id in ids if other_id != object_id))
                return
            mutation = self._start_mutation(key, ids)
        del mutation[object_id]

    def move(self, before: Sequence[str], after: Sequence[str], object_id: str) -> None:
        if before != after:
            for key in set(before).difference(after):
                self.discard(key, object_id)
            for key in set(after).difference(before):
                self.add(key, object_id)

    def ids(self, key: str) -> Collection[str]:
        if key in self._mutations:
            self._finish_mutation(key)
        return ids_of(self._sets.get(key))

    def freeze(self) -> Map[str, Ids]:
        for key in list(self._mutations):
            self._finish_mutation(key)
        return self._sets.freeze()

    def _start_mutation(self, key: str, ids: Ids) -> MapMutation[str, None]:
        base: Map[str, None] = Map(dict.fromkeys(ids)) if isinstance(ids, tuple) else ids
        mutation = self._mutations[key] = base.mutate()
        return mutation

    def _finish_mutation(self, key: str) -> None:
        ids = self._mutations.pop(key).finish()
        self._store(key, ids if len(ids) > MAX_TUPLE_IDS else tuple(sorted(ids)))

    def _store(self, key: str, ids: Ids) -> None:
        if ids:
            self._sets.put(key, ids)
        else:
            self._sets.drop(key)


def _insert_sorted(ids: tuple[str, ...], object_id: str) -> tuple[str, ...]:
    position = bisect_left(ids, object_id)
    if ids[position : position + 1] == (object_id,):
        return ids
    return (*ids[:position], object_id, *ids[position:])


class TableDraft(Generic[T]):
    """A draft of one table."""

    __slots__ = ("_indexes", "_objects", "table")

    def __init__(self, base: TableState[T]) -> None:
        self.table: Table[T] = base.table
        self._objects = _MapDraft(base.objects)
        self._indexes = {name: _IndexDraft(sets) for name, sets in base.indexes.items()}

    def get(self, object_id: str) -> T | None:
        """Return the object as last written, or None."""
        return self._objects.get(object_id)

    def ids(self, index: str, key: str) -> Collection[str]:
        """Return the ids of the objects with this key, in no particular order."""
        return self._indexes[index].ids(key)

    def all(self) -> Iterable[T]:
        """Return all objects, in no particular order."""
        return self._objects.freeze().values()

    def size(self) -> int:
        """Return the number of objects."""
        return len(self._objects.freeze())

    def put(self, item: T) -> T | None:
        """Write an object; return the replaced one."""
        table, old = self.table, self._objects.get(item.id)
        self._objects.put(item.id, item)
        if old is None:
            for name, index in table.indexes.items():
                for key in index.keys(item):
                    self._indexes[name].add(key, item.id)
        else:
            self._reindex(old, item)
        return old

    def replace_equal(self, item: T) -> None:
        """Replace an object with an equal object, without updating the indexes."""
        self._objects.put(item.id, item)

    def _reindex(self, old: T, item: T) -> None:
        table = self.table
        before, after = table.indexed_values(old), table.indexed_values(item)
        if before == after:
            return
        changed = zip(table.indexes_by_field, before, after, strict=True)
        stale_indexes = {
            name: None
            for names, old_value, new_value in changed
            if old_value != new_value
            for name in names
        }
        for name in stale_indexes:
            keys = table.indexes[name].keys
            self._indexes[name].move(keys(old), keys(item), item.id)

    def drop(self, object_id: str) -> T:
        """Remove and return an existing object."""
        old = self._objects.get(object_id)
        assert old is not None
        self._objects.drop(object_id)
        for name, index in self.table.indexes.items():
            for key in set(index.keys(old)):
                self._indexes[name].discard(key, object_id)
        return old

    def freeze(self) -> TableState[T]:
        """Return the table in its current state."""
        indexes = {name: index.freeze() for name, index in self._indexes.items()}
        return TableState(self.table, self._objects.freeze(), indexes)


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
        return cast("TableDraft[T]", draft)

    def freeze(self, *, version: int, sequence: int) -> StoreState:
        """Return the current state."""
        changed = {kind: draft.freeze() for kind, draft in self._tables.items()}
        return StoreState(version, sequence, {**self._base.tables, **changed}, self.schema)
