"""An overlay on a table: the objects in which a draft or an earlier version differs from it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from typing import Generic

from manager.state.core.tables import T, Table


class Overlay(Generic[T]):
    """Objects by id, which hide those of a base table; None hides an object altogether.

    Most overlays are never searched, so each index is built when it is read.
    """

    __slots__ = ("_indexes", "_table", "objects")

    def __init__(self, table: Table[T]) -> None:
        self._table = table
        self.objects: dict[str, T | None] = {}
        # For each index, the ids that have had each key.
        self._indexes: dict[str, defaultdict[str, set[str]]] = {}

    def put(self, object_id: str, item: T | None) -> None:
        """Add or replace an object."""
        self.objects[object_id] = item
        if self._indexes and item is not None:
            for name, index in self._indexes.items():
                for key in self._table.indexes[name].keys(item):
                    index[key].add(object_id)

    def merge_ids(self, keys: Mapping[str, str], base_ids: Collection[str]) -> set[str]:
        """Return the ids that have a key in each of some indexes, given those in the base table."""
        objects, indexes = self.objects, self._table.indexes
        ids = set(base_ids).difference(objects)
        candidates = [self._get_index(name).get(key, ()) for name, key in keys.items()]
        for object_id in min(candidates, key=len):
            item = objects[object_id]
            if item and all(key in indexes[name].keys(item) for name, key in keys.items()):
                ids.add(object_id)
        return ids

    def merge_keys(self, index: str, base_keys: Iterable[str]) -> set[str]:
        """Return the keys that may have objects, given those in the base table."""
        return {*base_keys, *self._get_index(index)}

    def merge_objects(self, base: Iterable[T]) -> list[T]:
        """Return all objects, given those in the base table."""
        objects = self.objects
        return [*(item for item in base if item.id not in objects), *filter(None, objects.values())]

    def _get_index(self, name: str) -> defaultdict[str, set[str]]:
        index = self._indexes.get(name)
        if index is None:
            index = self._indexes[name] = defaultdict(set)
            keys = self._table.indexes[name].keys
            for item in filter(None, self.objects.values()):
                for key in keys(item):
                    index[key].add(item.id)
        return index
