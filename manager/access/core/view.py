"""A view of the cluster that lists only the objects of some stacks.

Iteration, `by`, `count` and `lookup` are filtered, and cost as much as the stacks have objects.
`get` and `find` are not: they follow a visible object's references, as to the ingress network.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from functools import cached_property
from typing import Any, Final, Generic

from api.types.access import AccessScope
from manager.core.objects.owners import get_owner
from manager.core.store.query import Rows, RowSource, View
from manager.core.store.state import StoreState
from manager.core.store.tables import (
    CLAIMS,
    CONFIGS,
    NETWORKS,
    REVISIONS,
    ROLLOUTS,
    SECRETS,
    SERVICES,
    STACK_REVISIONS,
    SYNC_PROBLEMS,
    TASKS,
    T,
    Table,
)
from manager.secrets.core.names import VERSION_OF_LABEL
from manager.secrets.vault.core.problems import SERVER_PROBLEM_ID

_OWNED_KINDS: Final = frozenset(
    table.kind for table in (SERVICES, NETWORKS, SECRETS, CONFIGS, CLAIMS, SYNC_PROBLEMS)
)
_SERVICE_PART_KINDS: Final = frozenset({TASKS.kind, REVISIONS.kind})
_FILTERED_KINDS: Final = _OWNED_KINDS | _SERVICE_PART_KINDS | {ROLLOUTS.kind, STACK_REVISIONS.kind}
_MAX_CHECKED_IDS: Final = 64
"""Up to this many candidates are checked one by one, which saves listing the visible objects."""


def list_shared_names(scope: AccessScope, kind: str) -> list[str]:
    """Return the names of the objects without an owner that a scope may use."""
    names = {
        NETWORKS.kind: scope.Networks,
        SECRETS.kind: scope.Secrets,
        CONFIGS.kind: scope.Configs,
    }
    return names.get(kind, [])


class ScopedView(View):
    """The objects of `stacks`, those that `scopes` share, and everything that no stack can own."""

    def __init__(
        self, state: StoreState, stacks: Collection[str], scopes: Collection[AccessScope] = ()
    ) -> None:
        super().__init__(state)
        self._stacks = stacks
        self._scopes = scopes
        self._rows: dict[str, Rows[Any]] = {}

    def rows(self, table: Table[T]) -> Rows[T]:
        """Return the visible objects of one table."""
        if table.kind not in _FILTERED_KINDS:
            return super().rows(table)
        if table.kind not in self._rows:
            source = _VisibleSource(
                self._state.tables[table.kind],
                lambda: self._list_ids(table),
                lambda item: self._is_visible(table, item),
            )
            self._rows[table.kind] = _VisibleRows(table, source, super().rows(table))
        return self._rows[table.kind]

    def _is_visible(self, table: Table[Any], item: Any) -> bool:
        if table.kind in _SERVICE_PART_KINDS or table is ROLLOUTS:
            item = self.services.get(item.id if table is ROLLOUTS else item.service_id)
        owner = get_owner(item)
        return owner in self._stacks if owner else self._is_shared(table, item)

    def _is_shared(self, table: Table[Any], item: Any) -> bool:
        return item is not None and item.id in self._list_shared_ids(table)

    def _list_ids(self, table: Table[Any]) -> set[str]:
        source = self._state.tables[table.kind]
        if table is ROLLOUTS:
            return {id_ for id_ in self._list_ids(SERVICES) if source.get(id_) is not None}
        if table.kind in _SERVICE_PART_KINDS:
            return {id_ for key in self._list_ids(SERVICES) for id_ in source.ids("service", key)}
        index = "owner" if "owner" in table.indexes else "stack"
        ids = {id_ for stack in self._stacks for id_ in source.ids(index, stack)}
        return ids | self._list_shared_ids(table)

    def _list_shared_ids(self, table: Table[Any]) -> set[str]:
        rows = super().rows(table)
        if table is SYNC_PROBLEMS:
            return {SERVER_PROBLEM_ID} if SERVER_PROBLEM_ID in rows else set()
        return {
            item.id
            for scope in self._scopes
            for name in list_shared_names(scope, table.kind)
            for item in (*rows.by(name=name), *rows.by(label=f"{VERSION_OF_LABEL}={name}"))
            if not get_owner(item)
        }


class _VisibleSource(Generic[T]):
    """A `RowSource` whose ids are limited to the visible objects."""

    def __init__(
        self,
        source: RowSource[T],
        list_ids: Callable[[], set[str]],
        is_visible: Callable[[T], bool],
    ) -> None:
        self._source = source
        self._list_ids = list_ids
        self._is_visible = is_visible

    @cached_property
    def _visible_ids(self) -> set[str]:
        return self._list_ids()

    def get(self, object_id: str) -> T | None:
        return self._source.get(object_id)

    def ids(self, index: str, key: str) -> Collection[str]:
        return self._select_visible(self._source.ids(index, key))

    def count(self, index: str, key: str) -> int:
        return len(self.ids(index, key))

    def intersect(self, keys: Mapping[str, str]) -> Collection[str]:
        return self._select_visible(self._source.intersect(keys))

    def _select_visible(self, ids: Collection[str]) -> set[str]:
        if len(ids) <= _MAX_CHECKED_IDS:
            return {id_ for id_ in ids if self.is_visible(id_)}
        return self._visible_ids.intersection(ids)

    def all(self) -> Iterable[T]:
        return [item for id_ in self._visible_ids if (item := self._source.get(id_)) is not None]

    def size(self) -> int:
        return len(self._visible_ids)

    def is_visible(self, object_id: str) -> bool:
        item = self._source.get(object_id)
        return item is not None and self._is_visible(item)


class _VisibleRows(Rows[T]):
    __slots__ = ("_all_rows", "_is_visible")

    def __init__(self, table: Table[T], source: _VisibleSource[T], all_rows: Rows[T]) -> None:
        super().__init__(table, source)
        self._is_visible = source.is_visible
        self._all_rows = all_rows

    def find(self, **keys: str) -> T | None:
        return self._all_rows.find(**keys)

    def lookup(self, ref: str) -> list[T]:
        return [item for item in super().lookup(ref) if self._is_visible(item.id)]
