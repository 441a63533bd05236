"""Write the versions of a secret or config: make one current, retire it, remove it.

Numbers are stored once all managers can read them. Until then, `list_versions` derives them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from manager.secrets.core.old_values import merge_removed_values
from manager.state.core.additions import FIELDS
from manager.state.core.query import Rows
from manager.state.core.tables import Table
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import Secret
from manager.state.objects.version_record import VersionRecord
from manager.state.queries.secret_names import (
    VERSION_OF_LABEL,
    format_old_version_name,
    get_original_name,
)
from manager.state.queries.secret_versions import T, get_last_number, list_versions
from skep.api.types.contents import Cause

RECORDS_SCHEMA: Final = FIELDS[Secret]["records"]
_REMOVED_VALUES_SCHEMA: Final = FIELDS[Secret]["removed_values"]
_MAX_RECORDS: Final = 10
"""The records that one object keeps, however often rollbacks return to it."""


def make_current(
    tx: Transaction,
    table: Table[T],
    version: T,
    labels: Mapping[str, str],
    *,
    author: str,
    cause: Cause,
) -> T:
    """Give a new object or an older version the name, these labels and the next number.

    The version that had the name is retired, and a new object inherits its owner.
    Services are not updated.
    """
    rows, name = tx.rows(table), get_original_name(version)
    if (current := rows.find(name=name)) is not None:
        name = current.spec.Name
        retire_version(tx, table, current)
    last_number = _store_numbers(tx, table, name)
    version = rows.get(version.id) or replace(version, records=[], owner=_find_owner(rows, name))
    if tx.schema >= RECORDS_SCHEMA:
        record = VersionRecord(
            number=last_number + 1,
            created_ns=tx.now_ns,
            author=author,
            cause=cause,
            restored_number=version.records[-1].number if version.records else 0,
        )
        version = replace(version, records=[*version.records, record][-_MAX_RECORDS:])
    version = replace(version, spec=replace(version.spec, Name=name, Labels=dict(labels)))
    return rows.update(version) if version.id in rows else rows.create(version)


def create_first_version(tx: Transaction, table: Table[T], new: T, author: str) -> T:
    """Store an object whose name must be free. Errors: a NameConflict subclass.

    If older versions of the name remain, its number follows theirs.
    """
    if tx.schema >= RECORDS_SCHEMA:
        record = VersionRecord(
            number=_store_numbers(tx, table, get_original_name(new)) + 1,
            created_ns=tx.now_ns,
            author=author,
            cause=Cause.CREATED,
        )
        new = replace(new, records=[record])
    return tx.rows(table).create(new)


def retire_version(tx: Transaction, table: Table[T], current: T) -> None:
    """Turn the current version into an older version, which frees its name."""
    rows, name = tx.rows(table), current.spec.Name
    _store_numbers(tx, table, name)
    labels = {**current.spec.Labels, VERSION_OF_LABEL: name}
    spec = replace(current.spec, Name=format_old_version_name(name, current.id), Labels=labels)
    rows.update(replace(rows.require(current.id), spec=spec))


def remove_version(tx: Transaction, table: Table[T], version: T) -> None:
    """Remove a version. The others keep their numbers, and its number is never reused."""
    rows, name = tx.rows(table), get_original_name(version)
    last_number = _store_numbers(tx, table, name)
    removed = rows.require(version.id)
    rows.remove(version.id)
    remaining = list_versions(rows, name)
    if remaining and tx.schema >= RECORDS_SCHEMA and get_last_number(remaining) < last_number:
        rows.update(replace(remaining[-1], last_removed_number=last_number))
    if remaining and isinstance(removed, Secret) and tx.schema >= _REMOVED_VALUES_SCHEMA:
        heir = tx.secrets.require(remaining[-1].id)
        if (values := merge_removed_values(heir, removed)) != heir.removed_values:
            tx.secrets.update(replace(heir, removed_values=values))


def _find_owner(rows: Rows[T], name: str) -> str:
    return next((version.owner for version in reversed(list_versions(rows, name))), "")


def _store_numbers(tx: Transaction, table: Table[T], name: str) -> int:
    """Store the derived numbers of a name's versions, and return its highest number."""
    rows = tx.rows(table)
    versions = list_versions(rows, name)
    if tx.schema >= RECORDS_SCHEMA:
        for version in versions:
            if not rows.require(version.id).records:
                rows.update(version)
    return get_last_number(versions)
