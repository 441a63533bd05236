"""A view of the cluster state, filtered to the objects of a given set of stacks.

Every read is filtered, and listing takes time proportional to the number of visible objects.
Tables not named in this module appear empty. To follow a reference from a visible object, for
example to the ingress network, read `unfiltered`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import cached_property, partial
from typing import Any, Final, Generic

from manager.state.core.memos import Memo
from manager.state.core.query import Rows, RowSource, View
from manager.state.core.state import StoreState
from manager.state.core.table_types import T, Table
from manager.state.core.tables import (
    ACCESS_SETTINGS,
    BACKUP_REPOSITORIES,
    CLAIMS,
    CLUSTERS,
    CONFIGS,
    LOCAL_IMAGES,
    NETWORKS,
    NODE_VOLUMES,
    NODES,
    REVISIONS,
    ROLLOUTS,
    SECRETS,
    SERVICES,
    SIGNING_KEYS,
    STACK_REVISIONS,
    STANDBY_COPIES,
    SYNC_PROBLEMS,
    TASKS,
    VOLUME_BACKUPS,
    VOLUME_OPERATIONS,
)
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.queries.secret_versions import VERSION_OF_LABEL
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.stack_patterns import covers_stack, expand_entries
from skep.api.types.auth.access import AccessScope

Stacks = Collection[str] | Unrestricted
"""A set of stack names and patterns, or `UNRESTRICTED` for all stacks."""

_COMMON_KINDS: Final = frozenset(
    table.kind for table in (CLUSTERS, NODES, ACCESS_SETTINGS, SIGNING_KEYS)
)
"""Kinds that are always visible: no stack owns them, and every stack's status depends on them."""
_OWNED_KINDS: Final = frozenset(
    table.kind
    for table in (
        SERVICES,
        NETWORKS,
        SECRETS,
        CONFIGS,
        CLAIMS,
        SYNC_PROBLEMS,
        NODE_VOLUMES,
        LOCAL_IMAGES,
        VOLUME_OPERATIONS,
        VOLUME_BACKUPS,
        STANDBY_COPIES,
        BACKUP_REPOSITORIES,
    )
)
_SERVICE_CHILD_KINDS: Final = frozenset({TASKS.kind, REVISIONS.kind})
_FILTERED_KINDS: Final = _OWNED_KINDS | _SERVICE_CHILD_KINDS | {ROLLOUTS.kind, STACK_REVISIONS.kind}
_MAX_CHECKED_IDS: Final = 64
"""Index results up to this size are checked individually, to avoid listing all visible objects."""

_SERVICE_NAME_PATTERN: Final = re.compile(r"service '([^']+)'(?: \(\w+\))?")


def list_shared_names(scope: AccessScope, kind: str) -> list[str]:
    """Return the names of the shared objects (owned by no stack) that a scope may use."""
    names = {
        NETWORKS.kind: scope.Networks,
        SECRETS.kind: scope.Secrets,
        CONFIGS.kind: scope.Configs,
    }
    return names.get(kind, [])


class ScopedView(View):
    """A view of the objects owned by `stacks` or shared with `scopes`, plus cluster-wide ones.

    stacks_by_kind:  per-table overrides of `stacks`, keyed by table kind.
    """

    def __init__(
        self,
        state: StoreState,
        stacks: Stacks,
        scopes: Collection[AccessScope] = (),
        stacks_by_kind: Mapping[str, Stacks] | None = None,
    ) -> None:
        super().__init__(state)
        self._stacks = stacks
        self._scopes = scopes
        self._stacks_by_kind = stacks_by_kind or {}
        self._unfiltered = View(state)
        self._rows: dict[str, Rows[Any]] = {}
        self._shared_ids: dict[str, set[str]] = {}

    @property
    def unfiltered(self) -> View:
        """A view of the same state that includes all objects."""
        return self._unfiltered

    def rows(self, table: Table[T]) -> Rows[T]:
        """Return the visible objects of one table."""
        if table.kind not in self._rows:
            self._rows[table.kind] = self._filter(table)
        return self._rows[table.kind]

    def get_memo(self, table: Table[T], group: str) -> Memo:
        """Return the cache that all views share, unless this view hides the group's objects."""
        is_fully_visible = table.kind in _COMMON_KINDS or (
            table is TASKS and group in self.services
        )
        return super().get_memo(table, group) if is_fully_visible else {}

    def _filter(self, table: Table[T]) -> Rows[T]:
        source: Any = self._state.tables[table.kind]
        if table.kind in _COMMON_KINDS:
            return Rows(table, source)
        if table.kind not in _FILTERED_KINDS:
            return Rows(table, _VisibleSource(source, set, lambda _: False))
        if (stacks := self._stacks_by_kind.get(table.kind, self._stacks)) is UNRESTRICTED:
            return Rows(table, source)
        list_ids = partial(self._list_ids, table, stacks)
        is_visible = partial(self._is_visible, table, stacks)
        return Rows(table, _VisibleSource(source, list_ids, is_visible))

    def _is_visible(self, table: Table[Any], stacks: Collection[str], item: Any) -> bool:
        if table.kind in _SERVICE_CHILD_KINDS or table is ROLLOUTS:
            service_id = item.id if table is ROLLOUTS else item.service_id
            return covers_stack(stacks, get_owner(self._unfiltered.services.get(service_id)))
        owner = get_owner(item)
        if owner:
            return covers_stack(stacks, owner)
        return item.id in self._get_shared_ids(table, stacks)

    def _list_ids(self, table: Table[Any], stacks: Collection[str]) -> set[str]:
        source = self._state.tables[table.kind]
        if table is ROLLOUTS:
            return {id_ for id_ in self._list_ids(SERVICES, stacks) if source.get(id_) is not None}
        if table.kind in _SERVICE_CHILD_KINDS:
            service_ids = self._list_ids(SERVICES, stacks)
            indexes = ("service", "one_off") if table is TASKS else ("service",)
            return {id_ for key in service_ids for i in indexes for id_ in source.ids(i, key)}
        index = "owner" if "owner" in table.indexes else "stack"
        owners = expand_entries(stacks, partial(source.list_keys, index))
        ids = {id_ for owner in owners for id_ in source.ids(index, owner)}
        return ids | self._get_shared_ids(table, stacks)

    def _get_shared_ids(self, table: Table[Any], stacks: Collection[str]) -> set[str]:
        if table.kind not in self._shared_ids:
            self._shared_ids[table.kind] = self._list_shared_ids(table, stacks)
        return self._shared_ids[table.kind]

    def _list_shared_ids(self, table: Table[Any], stacks: Collection[str]) -> set[str]:
        rows = self._unfiltered.rows(table)
        if table is SYNC_PROBLEMS:
            return {problem.id for problem in rows.scan() if stacks and not problem.secret_name}
        return {
            item.id
            for scope in self._scopes
            if covers_stack(stacks, scope.first_stack)
            for name in list_shared_names(scope, table.kind)
            for item in (*rows.by(name=name), *rows.by(label=f"{VERSION_OF_LABEL}={name}"))
            if not get_owner(item)
        }


class _VisibleSource(Generic[T]):
    """A `RowSource` that is limited to the visible objects."""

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
        item = self._source.get(object_id)
        return item if item is not None and self._is_visible(item) else None

    def ids(self, index: str, key: str) -> Collection[str]:
        return self._select_visible(self._source.ids(index, key))

    def count(self, index: str, key: str) -> int:
        return len(self.ids(index, key))

    def intersect(self, keys: Mapping[str, str]) -> Collection[str]:
        return self._select_visible(self._source.intersect(keys))

    def _select_visible(self, ids: Collection[str]) -> set[str]:
        if len(ids) <= _MAX_CHECKED_IDS:
            return {id_ for id_ in ids if self.get(id_) is not None}
        return self._visible_ids.intersection(ids)

    def all(self) -> Iterable[T]:
        return [item for id_ in self._visible_ids if (item := self._source.get(id_)) is not None]

    def size(self) -> int:
        return len(self._visible_ids)


def hide_service_names(message: str, state: View | Transaction, rights: Rights) -> str:
    """Redact from an error message the names of services that the user may not list."""

    def hide(match: re.Match[str]) -> str:
        service = state.services.find(name=match[1])
        is_visible = service is None or rights.allows("list", "service", get_owner(service))
        return match[0] if is_visible else "a service of another scope"

    return _SERVICE_NAME_PATTERN.sub(hide, message)
