"""Drafts: mutable, copy-on-write versions of the store's immutable state.

Creating a draft is O(1). Its writes go to an overlay, visible to its reads. `freeze` turns it into
the next state; the original state does not change.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any, Generic

from manager.state.core.state import StoreState
from manager.state.core.table_state import Overlay, TableState
from manager.state.core.table_types import T, Table


class TableDraft(Generic[T]):
    """A draft of one table. `put` writes an object, or removes it if it is None."""

    __slots__ = ("_base", "_overlay", "_writes", "put", "table")

    def __init__(self, base: TableState[T]) -> None:
        self.table: Table[T] = base.table
        self._start(base)

    def _start(self, base: TableState[T]) -> None:
        self._base = base
        self._overlay = Overlay(base.table)
        self._writes = self._overlay.objects
        self.put = self._overlay.put

    def get(self, object_id: str) -> T | None:
        """Return the object as last written, or None."""
        writes = self._writes
        return writes[object_id] if object_id in writes else self._base.get(object_id)

    def ids(self, index: str, key: str) -> Collection[str]:
        """Return the ids of the objects with this key, in no particular order."""
        ids = self._base.ids(index, key)
        return self._overlay.merge_ids({index: key}, ids) if self._writes else ids

    def count(self, index: str, key: str) -> int:
        """Return the number of objects with this key."""
        return len(self.ids(index, key)) if self._writes else self._base.count(index, key)

    def intersect(self, keys: Mapping[str, str]) -> Collection[str]:
        """Return the ids of the objects that match all the given index keys."""
        ids = self._base.intersect(keys)
        return self._overlay.merge_ids(keys, ids) if self._writes else ids

    def list_keys(self, index: str) -> list[str]:
        """Return the sorted keys of an index that match at least one object."""
        keys = self._base.list_keys(index)
        if not self._writes:
            return keys
        return sorted(key for key in self._overlay.merge_keys(index, keys) if self.ids(index, key))

    def all(self) -> Iterable[T]:
        """Return all objects, in no particular order."""
        return self._overlay.merge_objects(self._base.all()) if self._writes else self._base.all()

    def size(self) -> int:
        """Return the number of objects."""
        base, writes = self._base, self._writes.items()
        return base.size() + sum((new is not None) - bool(base.get(id_)) for id_, new in writes)

    def freeze(self) -> TableState[T]:
        """Return the table in its current state. The draft stays usable."""
        if self._writes:
            self._start(self._base.commit(self._writes))
        return self._base


class StoreDraft:
    """Drafts of all tables; unused tables stay shared with the original state."""

    __slots__ = ("_tables", "base", "schema")

    def __init__(self, base: StoreState) -> None:
        self.base = base
        self.schema = base.schema
        self._tables: dict[str, TableDraft[Any]] = {}

    def table(self, table: Table[T]) -> TableDraft[T]:
        """Return the draft of one table."""
        draft = self._tables.get(table.kind)
        if draft is None:
            draft = self._tables[table.kind] = TableDraft(self.base.tables[table.kind])
        return draft

    def freeze(self, *, version: int, sequence: int) -> StoreState:
        """Return the next state. Freezing a second draft of the same state copies its tables."""
        changed = {kind: draft.freeze() for kind, draft in self._tables.items()}
        return StoreState(version, sequence, {**self.base.tables, **changed}, self.schema)
