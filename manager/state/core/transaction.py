"""Transactions, which change several objects atomically and can read their own writes.

A *change* is a function that takes a `Transaction`. The leader runs changes one after another on
one draft of the state. A failed change is undone. The writes of the successful changes become a
command, which is one Raft log entry.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final, Generic

from msgspec import structs

from manager.state.core.command import Difference
from manager.state.core.draft import StoreDraft, TableDraft
from manager.state.core.errors import ChangeTooSlow
from manager.state.core.query import Rows
from manager.state.core.table_types import T, Table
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
from manager.state.objects.meta import Meta, MetaCache, StoredObject
from skep.api.cluster_errors import StaleVersion

_MAX_QUICK_ROWS: Final = 5_000
"""A query cannot be interrupted, so a change that reads more rows at once is considered slow."""


class _Journal:
    """The undo log of the running change, and the version and timestamp given to its writes.

    A change with a deadline fails with ChangeTooSlow if it is overdue or reads too many rows.
    """

    __slots__ = ("is_overdue", "metas", "now_ns", "originals", "schema")

    def __init__(self, now_ns: int, metas: MetaCache, schema: int) -> None:
        self.schema = schema
        self.now_ns = now_ns
        self.metas = metas
        self.originals: dict[tuple[str, str], tuple[TableDraft[Any], StoredObject | None]] = {}
        self.is_overdue: Callable[[], bool] | None = None

    def check_deadline(self, row_count: int = 0) -> None:
        if self.is_overdue is not None and (row_count > _MAX_QUICK_ROWS or self.is_overdue()):
            raise ChangeTooSlow


class EditableRows(Rows[T]):
    """The objects of one table, with methods to change them."""

    __slots__ = ("_draft", "_journal")

    def __init__(self, draft: TableDraft[T], journal: _Journal) -> None:
        super().__init__(draft.table, draft)
        self._draft = draft
        self._journal = journal

    def __iter__(self) -> Iterator[T]:
        for item in super().__iter__():
            self._journal.check_deadline()
            yield item

    def scan(self) -> Iterable[T]:
        """Return all objects in no particular order."""
        if self._journal.is_overdue is not None:
            self._journal.check_deadline(len(self))
        return super().scan()

    def _ids(self, keys: dict[str, str]) -> Collection[str]:
        ids = super()._ids(keys)
        self._journal.check_deadline(len(ids))
        return ids

    def create(self, item: T) -> T:
        """Add an object; return it as stored.

        Errors:  the kind's NameConflict if another object has its name.
        """
        assert item.id, "an object needs an id"
        assert self._draft.get(item.id) is None, f"{self._table.kind} {item.id} exists"
        return self._write(None, item)

    def update(self, item: T, *, version: int | None = None) -> T:
        """Replace an object; return it as stored.

        The item's version, or `version` if given, must match the stored version (compare-and-swap).
        Errors:  StaleVersion if the object has changed since; the kind's NotFound; NameConflict.
        """
        old = self.require(item.id)
        if (item.meta.version_index if version is None else version) != old.meta.version_index:
            raise StaleVersion
        return self._write(old, item)

    def backdate(self, item: T) -> None:
        """Like `update`, but keep the item's times, which are in the past. It needs schema 5."""
        stored, latest_ns = self.update(item), self._journal.now_ns - 1
        times_ns = min(item.meta.created_ns, latest_ns), min(item.meta.updated_ns, latest_ns)
        meta = Meta(stored.meta.version_index, *times_ns)
        self._draft.put(item.id, structs.replace(stored, meta=meta))

    def remove(self, object_id: str) -> T:
        """Remove and return an object. Errors: the kind's NotFound."""
        self._journal.check_deadline()
        old = self.require(object_id)
        self._draft.put(object_id, None)
        self._journal.originals.setdefault((self._table.kind, object_id), (self._draft, old))
        return old

    def _write(self, old: T | None, item: T) -> T:
        table, journal = self._table, self._journal
        if journal.is_overdue is not None:
            journal.check_deadline()
        if table.name is not None:
            self._check_name(table.name(item), item.id)
        meta = journal.metas[journal.now_ns if old is None else old.meta.created_ns]
        stored = structs.replace(item, meta=meta)
        self._draft.put(item.id, stored)
        journal.originals.setdefault((table.kind, item.id), (self._draft, old))
        return stored

    def _check_name(self, name: str, object_id: str) -> None:
        if name and any(other != object_id for other in self._draft.ids("name", name.lower())):
            raise self._table.conflict_error(name)


class _EditableRowsAttribute(Generic[T]):
    """Descriptor for one table's rows, which are cached on the transaction after first access."""

    __slots__ = ("_name", "_table")

    def __init__(self, table: Table[T]) -> None:
        self._table = table

    def __set_name__(self, _owner: type[Transaction], name: str) -> None:
        self._name = name

    def __get__(self, transaction: Transaction, _owner: type[Transaction]) -> EditableRows[T]:
        rows = transaction.__dict__[self._name] = transaction.rows(self._table)
        return rows


class Transaction:
    """The state that a change reads and writes; valid only while the change runs.

    All writes are stamped with `now_ns`, and have a provisional version until the command is
    committed. All changes in a log entry share one transaction; call `begin` before each change.
    """

    clusters = _EditableRowsAttribute(CLUSTERS)
    nodes = _EditableRowsAttribute(NODES)
    services = _EditableRowsAttribute(SERVICES)
    tasks = _EditableRowsAttribute(TASKS)
    networks = _EditableRowsAttribute(NETWORKS)
    secrets = _EditableRowsAttribute(SECRETS)
    revocations = _EditableRowsAttribute(REVOCATIONS)
    configs = _EditableRowsAttribute(CONFIGS)
    volumes = _EditableRowsAttribute(VOLUMES)
    claims = _EditableRowsAttribute(CLAIMS)
    node_machines = _EditableRowsAttribute(NODE_MACHINES)
    node_volumes = _EditableRowsAttribute(NODE_VOLUMES)
    volume_inventories = _EditableRowsAttribute(VOLUME_INVENTORIES)
    volume_operations = _EditableRowsAttribute(VOLUME_OPERATIONS)
    standby_copies = _EditableRowsAttribute(STANDBY_COPIES)
    volume_backups = _EditableRowsAttribute(VOLUME_BACKUPS)
    backup_repositories = _EditableRowsAttribute(BACKUP_REPOSITORIES)
    alert_queues = _EditableRowsAttribute(ALERT_QUEUES)
    local_images = _EditableRowsAttribute(LOCAL_IMAGES)
    extensions = _EditableRowsAttribute(EXTENSIONS)
    resources = _EditableRowsAttribute(RESOURCES)
    revisions = _EditableRowsAttribute(REVISIONS)
    stack_revisions = _EditableRowsAttribute(STACK_REVISIONS)
    rollouts = _EditableRowsAttribute(ROLLOUTS)
    certificates = _EditableRowsAttribute(CERTIFICATES)
    acme_accounts = _EditableRowsAttribute(ACME_ACCOUNTS)
    signing_keys = _EditableRowsAttribute(SIGNING_KEYS)
    sealing_keys = _EditableRowsAttribute(SEALING_KEYS)
    sync_problems = _EditableRowsAttribute(SYNC_PROBLEMS)
    access_settings = _EditableRowsAttribute(ACCESS_SETTINGS)
    users = _EditableRowsAttribute(USERS)
    credentials = _EditableRowsAttribute(CREDENTIALS)
    used_id_tokens = _EditableRowsAttribute(USED_ID_TOKENS)

    def __init__(self, draft: StoreDraft, now_ns: int) -> None:
        self._draft = draft
        self._journal = _Journal(now_ns, MetaCache(self.pending_version, now_ns), draft.schema)
        self._rows: dict[str, EditableRows[Any]] = {}
        self.now_ns = now_ns

    def begin(self, is_overdue: Callable[[], bool] | None = None) -> None:
        """Start the next change; earlier ones can no longer be undone.

        is_overdue: once it returns True, queries and writes raise ChangeTooSlow.
        """
        self._journal.is_overdue = is_overdue
        self._journal.originals.clear()
        self._journal.schema = self._draft.schema

    @property
    def unfiltered(self) -> Transaction:
        """The transaction itself, since it is never filtered. See `View.unfiltered`."""
        return self

    @property
    def schema(self) -> int:
        """The schema version that written objects must conform to."""
        return self._draft.base.schema

    def list_keys(self, table: Table[T], index: str) -> list[str]:
        """Return the sorted keys of an index that match at least one object."""
        return self._draft.table(table).list_keys(index)

    def raise_schema(self, schema: int) -> None:
        """Write this entry and all later ones in a newer schema, which all managers can read."""
        self._draft.schema = max(self._draft.schema, schema)

    @property
    def pending_version(self) -> int:
        """The provisional version of the objects that this transaction writes."""
        return self._draft.base.version + 1

    def rows(self, table: Table[T]) -> EditableRows[T]:
        """Return the objects of one table."""
        rows = self._rows.get(table.kind)
        if rows is None:
            rows = self._rows[table.kind] = EditableRows(self._draft.table(table), self._journal)
        return rows

    def changes(self) -> Iterator[Difference]:
        """Yield (table, old object, new object) for each written object, in order."""
        journal = self._journal
        for (_, object_id), (draft, old) in journal.originals.items():
            if journal.is_overdue is not None:
                journal.check_deadline()
            new: StoredObject | None = draft.get(object_id)
            if old is not None or new is not None:
                yield draft.table, old, new

    @contextmanager
    def savepoint(self) -> Iterator[None]:
        """Undo the writes of the block if it raises, and keep the change's earlier writes."""
        earlier, self._journal.originals = self._journal.originals, {}
        try:
            yield
        except BaseException:
            self.undo()
            raise
        finally:
            for key, original in self._journal.originals.items():
                earlier.setdefault(key, original)
            self._journal.originals = earlier

    def undo(self) -> None:
        """Undo the running change."""
        for (_, object_id), (draft, old) in self._journal.originals.items():
            draft.put(object_id, old)
        self._journal.originals.clear()
        self._draft.schema = self._journal.schema
