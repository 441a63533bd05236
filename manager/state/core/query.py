"""Query the store's objects by id, index or prefix. Results are sorted by id."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from operator import attrgetter
from typing import Any, Generic, Protocol, TypeVar

from manager.state.core.memos import Memo
from manager.state.core.state import StoreState
from manager.state.core.table_types import ID_BUCKET_CHARACTERS, T, Table
from manager.state.core.tables import (
    ACCESS_SETTINGS,
    ACME_ACCOUNTS,
    ALERT_QUEUES,
    BACKUP_REPOSITORIES,
    CERTIFICATES,
    CLAIMS,
    CLUSTERS,
    CONFIGS,
    CREDENTIALS,
    EXTENSIONS,
    LOCAL_IMAGES,
    NETWORKS,
    NODE_MACHINES,
    NODE_VOLUMES,
    NODES,
    RESOURCES,
    REVISIONS,
    REVOCATIONS,
    ROLLOUTS,
    SEALING_KEYS,
    SECRETS,
    SERVICES,
    SIGNING_KEYS,
    STACK_REVISIONS,
    STANDBY_COPIES,
    SYNC_PROBLEMS,
    TASKS,
    USED_ID_TOKENS,
    USERS,
    VOLUME_BACKUPS,
    VOLUME_INVENTORIES,
    VOLUME_OPERATIONS,
    VOLUMES,
)
from manager.state.objects.meta import StoredObject

T_co = TypeVar("T_co", bound=StoredObject, covariant=True)

_by_id = attrgetter("id")


class RowSource(Protocol[T_co]):
    """The storage that `Rows` reads from: a `TableState` or a `TableDraft`."""

    def get(self, object_id: str) -> T_co | None:
        """Return the object, or None."""
        ...

    def ids(self, index: str, key: str) -> Collection[str]:
        """Return the ids of the objects with this key, in no particular order."""
        ...

    def count(self, index: str, key: str) -> int:
        """Return the number of objects with this key."""
        ...

    def intersect(self, keys: Mapping[str, str]) -> Collection[str]:
        """Return the ids of the objects that match all the given index keys."""
        ...

    def all(self) -> Iterable[T_co]:
        """Return all objects, in no particular order."""
        ...

    def size(self) -> int:
        """Return the number of objects."""
        ...


class Rows(Generic[T]):
    """The objects of one table. `get` returns the object with a full id, or None."""

    __slots__ = ("_source", "_table", "get")

    def __init__(self, table: Table[T], source: RowSource[T]) -> None:
        self._table = table
        self._source = source
        self.get: Callable[[str], T | None] = source.get

    def __iter__(self) -> Iterator[T]:
        """Iterate over all objects, sorted by id."""
        return iter(sorted(self._source.all(), key=_by_id))

    def __len__(self) -> int:
        return self._source.size()

    def __contains__(self, object_id: str) -> bool:
        return self._source.get(object_id) is not None

    def scan(self) -> Iterable[T]:
        """Return all objects in no particular order, which saves sorting them."""
        return self._source.all()

    def require(self, object_id: str) -> T:
        """Return the object with this full id, or raise the table's `NotFound` error."""
        item = self._source.get(object_id)
        if item is None:
            raise self._table.not_found(object_id)
        return item

    def by(self, **keys: str) -> list[T]:
        """Return the objects that match all keys: `by(service=id, node=id)`.

        The arguments are names of the table's indexes (`tables.py`). Object names are compared
        case-insensitively; labels are `key` or `key=value`.
        """
        ids = self._ids(keys)
        return list(filter(None, map(self.get, sorted(ids)))) if ids else []

    def find(self, **keys: str) -> T | None:
        """Return the first object that `by` would return, or None."""
        ids = self._ids(keys)
        return self._source.get(min(ids)) if ids else None

    def count(self, **keys: str) -> int:
        """Return the number of objects that `by` would return."""
        if len(keys) == 1:
            ((name, key),) = keys.items()
            return self._source.count(name, self._key(name, key))
        return len(self._ids(keys))

    def list_ids(self, **keys: str) -> Collection[str]:
        """Return the ids of the objects that `by` would return, in no particular order."""
        return self._ids(keys)

    def find_by_prefix(self, prefix: str) -> list[T]:
        """Return the objects whose ids start with `prefix`."""
        if len(prefix) < ID_BUCKET_CHARACTERS:
            return sorted((item for item in self.scan() if item.id.startswith(prefix)), key=_by_id)
        bucket = self._source.ids("bucket", prefix[:ID_BUCKET_CHARACTERS])
        ids = sorted(object_id for object_id in bucket if object_id.startswith(prefix))
        return [item for object_id in ids if (item := self._source.get(object_id))]

    def lookup(self, ref: str) -> list[T]:
        """Return the matches for a user's reference: by id, else by name, else by id prefix.

        Several results mean that the reference is ambiguous.
        """
        if (item := self._source.get(ref)) is not None:
            return [item]
        if "name" in self._table.indexes and (named := self.by(name=ref)):
            return named
        return self.find_by_prefix(ref) if ref else []

    def _ids(self, keys: dict[str, str]) -> Collection[str]:
        assert keys, "by() needs at least one key"
        if len(keys) == 1:
            ((name, key),) = keys.items()
            return self._source.ids(name, self._key(name, key))
        return self._source.intersect({name: self._key(name, key) for name, key in keys.items()})

    def _key(self, name: str, key: str) -> str:
        return key.lower() if self._table.indexes[name].ignores_case else key


class _RowsAttribute(Generic[T]):
    """Descriptor for one table's rows, which are cached on the view after the first access."""

    __slots__ = ("_name", "_table")

    def __init__(self, table: Table[T]) -> None:
        self._table = table

    def __set_name__(self, _owner: type[View], name: str) -> None:
        self._name = name

    def __get__(self, view: View, _owner: type[View]) -> Rows[T]:
        rows = vars(view)[self._name] = view.rows(self._table)
        return rows


class View:
    """An immutable snapshot of the cluster's objects."""

    clusters = _RowsAttribute(CLUSTERS)
    nodes = _RowsAttribute(NODES)
    services = _RowsAttribute(SERVICES)
    tasks = _RowsAttribute(TASKS)
    networks = _RowsAttribute(NETWORKS)
    secrets = _RowsAttribute(SECRETS)
    revocations = _RowsAttribute(REVOCATIONS)
    configs = _RowsAttribute(CONFIGS)
    volumes = _RowsAttribute(VOLUMES)
    claims = _RowsAttribute(CLAIMS)
    node_machines = _RowsAttribute(NODE_MACHINES)
    node_volumes = _RowsAttribute(NODE_VOLUMES)
    volume_inventories = _RowsAttribute(VOLUME_INVENTORIES)
    volume_operations = _RowsAttribute(VOLUME_OPERATIONS)
    standby_copies = _RowsAttribute(STANDBY_COPIES)
    volume_backups = _RowsAttribute(VOLUME_BACKUPS)
    backup_repositories = _RowsAttribute(BACKUP_REPOSITORIES)
    alert_queues = _RowsAttribute(ALERT_QUEUES)
    local_images = _RowsAttribute(LOCAL_IMAGES)
    extensions = _RowsAttribute(EXTENSIONS)
    resources = _RowsAttribute(RESOURCES)
    revisions = _RowsAttribute(REVISIONS)
    stack_revisions = _RowsAttribute(STACK_REVISIONS)
    rollouts = _RowsAttribute(ROLLOUTS)
    certificates = _RowsAttribute(CERTIFICATES)
    acme_accounts = _RowsAttribute(ACME_ACCOUNTS)
    signing_keys = _RowsAttribute(SIGNING_KEYS)
    sealing_keys = _RowsAttribute(SEALING_KEYS)
    sync_problems = _RowsAttribute(SYNC_PROBLEMS)
    access_settings = _RowsAttribute(ACCESS_SETTINGS)
    users = _RowsAttribute(USERS)
    credentials = _RowsAttribute(CREDENTIALS)
    used_id_tokens = _RowsAttribute(USED_ID_TOKENS)

    def __init__(self, state: StoreState) -> None:
        self._state = state

    @property
    def state(self) -> StoreState:
        """The complete underlying state, used to build access-filtered views."""
        return self._state

    @property
    def unfiltered(self) -> View:
        """The view without access filtering, used to resolve a visible object's references."""
        return self

    @property
    def version(self) -> int:
        """The log index of the last change."""
        return self._state.version

    @property
    def schema(self) -> int:
        """The schema of the cluster's state."""
        return self._state.schema

    def list_keys(self, table: Table[T], index: str) -> list[str]:
        """Return the sorted keys of an index that match at least one object."""
        return self._state.tables[table.kind].list_keys(index)

    def get_memo(self, table: Table[T], group: str) -> Memo:
        """Return the cache of values derived from a group of objects, valid until it changes."""
        return self._state.tables[table.kind].get_memo(group)

    def list_changed_ids(self, table: Table[T], other: View) -> set[str]:
        """Return the ids of the objects that may differ in `other`, without access filtering."""
        return self._state.tables[table.kind].list_changed_ids(other.state.tables[table.kind])

    def rows(self, table: Table[T]) -> Rows[T]:
        """Return the objects of one table."""
        source: Any = self._state.tables[table.kind]
        return Rows(table, source)
