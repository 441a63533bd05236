"""The types that describe a table and its indexes. `tables.py` defines the store's tables."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Any, Generic, TypeVar

from manager.state.core.errors import NoSuchObject
from manager.state.objects.meta import StoredObject
from skep.api.cluster_errors import (
    NameConflict,
)
from skep.api.errors import NotFound

T = TypeVar("T", bound=StoredObject)
ID_BUCKET_CHARACTERS = 2


@dataclass(frozen=True, slots=True)
class TableIndex(Generic[T]):
    """An index of a table; `keys` returns any number of keys for an object.

    `fields` are the fields that the keys depend on: the object is reindexed only if they change.
    With `ignores_case`, keys are compared case-insensitively, as Docker compares names.
    """

    keys: Callable[[T], Sequence[str]]
    fields: tuple[str, ...]
    ignores_case: bool = False
    values: Callable[[T], object] = field(init=False)

    def __post_init__(self) -> None:
        """Set `values` to a function that reads `fields` from an object."""
        object.__setattr__(self, "values", attrgetter(*self.fields))


@dataclass(frozen=True, slots=True, eq=False)
class Table(Generic[T]):
    """The schema of one kind of object.

    `name` returns an object's unique name; None for kinds without unique names. Fields in `shared`
    have equal values in many objects, and are deduplicated. `interners` maps fields to
    functions that intern their values, to save memory. Objects with the same `group` tend to have
    the same values, so a snapshot keeps them together.
    """

    kind: str
    type: type[T]
    indexes: Mapping[str, TableIndex[T]]
    name: Callable[[T], str] | None = None
    shared: frozenset[str] = frozenset()
    group: Callable[[T], str] = lambda _: ""
    interners: Mapping[str, Callable[[Any], Any]] = field(default_factory=dict)
    conflict_error: Callable[[str], NameConflict] = lambda _: NameConflict()
    not_found_error: Callable[[str], NotFound] | None = None

    def __post_init__(self) -> None:
        """Add the `bucket` index, which is keyed by id prefix."""
        object.__setattr__(self, "indexes", {"bucket": _BUCKET, **self.indexes})

    def is_in_same_group(self, other: StoredObject, item: T) -> bool:
        """Return whether `other` belongs to this table and to the same group as `item`."""
        return type(other) is self.type and self.group(other) == self.group(item) != ""

    def not_found(self, object_id: str) -> NotFound:
        """Return the error for a missing object."""
        if self.not_found_error is not None:
            return self.not_found_error(object_id)
        return NoSuchObject(self.kind, object_id)


def _bucket(item: StoredObject) -> tuple[str]:
    return (item.id[:ID_BUCKET_CHARACTERS],)


_BUCKET: TableIndex[Any] = TableIndex(_bucket, ("id",))
