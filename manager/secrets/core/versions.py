"""Create, retire and remove the versions of a secret or config.

Version numbers are stored once all managers support them; until then `list_versions` derives them.

When a secret's version is removed, a digest of its value is stored on a remaining version, so that
a deploy that sends the superseded value again is still detected. The API never returns the digests,
so brute-forcing them requires access to the cluster's state, which contains the secrets anyway.

A version is *surplus* if it is not among the newest `skep.keep-versions` versions. It is
removed unless it is still in use. The default count does not apply to versions that release 0.2
created, since that release promised to keep them.
"""

from __future__ import annotations

import hmac
from collections.abc import Collection, Mapping, Sequence
from itertools import accumulate
from typing import Final

from msgspec.structs import replace

from manager.secrets.core.revocations import (
    reject_revoked_data,
)
from manager.secrets.core.usage import collect_label_uses, is_active, list_services_using
from manager.secrets.core.variables import list_replaced_values, list_secret_values, parse_or_empty
from manager.state.core.additions import FIELDS
from manager.state.core.query import Rows, View
from manager.state.core.table_types import Table
from manager.state.core.transaction import Transaction
from manager.state.core.value_digests import compute_digest
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import RemovedValue, Secret, VersionRecord
from manager.state.queries.secret_versions import (
    VERSION_OF_LABEL,
    T,
    find_rolled_back_version,
    format_old_version_name,
    get_last_number,
    get_original_name,
    is_older_version,
    list_versions,
)
from skep.api.labels.table.secrets import KEEP_ALL, KEEP_VERSIONS, SEALED
from skep.api.types.deploys.contents import Cause

RECORDS_SCHEMA: Final = FIELDS[Secret]["records"]
_REMOVED_VALUES_SCHEMA: Final = FIELDS[Secret]["removed_values"]
_MAX_RECORDS: Final = 10
"""Maximum number of history records per object. Each rollback to the object adds a record."""

MAX_REMOVED_VALUES: Final = 50
"""Maximum number of digests per name, applied separately to rotated values and to all others."""
_MAX_REMOVED_VARIABLES: Final = 100
_MAX_SEALED_DIGESTS: Final = 1000
"""A sealed secret keeps older values too, up to this many digests: Git keeps its lines for good."""
_VARIABLES_SCHEMA: Final = FIELDS[RemovedValue]["variables"]

DEFAULT_KEEP_COUNT: Final = 10


def make_current(
    tx: Transaction,
    table: Table[T],
    version: T,
    labels: Mapping[str, str],
    *,
    author: str,
    cause: Cause,
) -> T:
    """Make a new object or an older version current, with `labels` and the next version number.

    The previously current version is retired, and a new object inherits its owner.
    Services are not updated. Errors: Conflict if a revoked value would replace a version.
    """
    rows, name = tx.rows(table), get_original_name(version)
    if (current := rows.find(name=name)) is not None:
        name = current.spec.Name
        if isinstance(version, Secret):
            reject_revoked_data(tx, get_owner(current), version.spec.Data)
        retire_version(tx, table, current)
    last_number = _backfill_numbers(tx, table, name)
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
    """Create a secret or config under a name that is not in use. Errors: a NameConflict subclass.

    If older versions with that name still exist, the numbering continues from them.
    """
    if tx.schema >= RECORDS_SCHEMA:
        record = VersionRecord(
            number=_backfill_numbers(tx, table, get_original_name(new)) + 1,
            created_ns=tx.now_ns,
            author=author,
            cause=Cause.CREATED,
        )
        new = replace(new, records=[record])
    return tx.rows(table).create(new)


def retire_version(tx: Transaction, table: Table[T], current: T) -> None:
    """Turn the current version into an older version, which frees its name."""
    rows, name = tx.rows(table), current.spec.Name
    _backfill_numbers(tx, table, name)
    labels = {**current.spec.Labels, VERSION_OF_LABEL: name}
    spec = replace(current.spec, Name=format_old_version_name(name, current.id), Labels=labels)
    rows.update(replace(rows.require(current.id), spec=spec))


def remove_version(tx: Transaction, table: Table[T], version: T) -> None:
    """Remove a version. The others keep their numbers, and its number is never reused."""
    rows, name = tx.rows(table), get_original_name(version)
    last_number = _backfill_numbers(tx, table, name)
    removed = rows.require(version.id)
    rows.remove(version.id)
    remaining = list_versions(rows, name)
    if remaining and tx.schema >= RECORDS_SCHEMA and get_last_number(remaining) < last_number:
        rows.update(replace(remaining[-1], last_removed_number=last_number))
    if remaining and isinstance(removed, Secret) and tx.schema >= _REMOVED_VALUES_SCHEMA:
        survivor = tx.secrets.require(remaining[-1].id)
        others = list_versions(tx.secrets, name) if tx.schema >= _VARIABLES_SCHEMA else []
        replaced = _list_replaced_values(removed, others)
        if (values := merge_removed_values(survivor, removed, replaced)) != survivor.removed_values:
            tx.secrets.update(replace(survivor, removed_values=values))


def _find_owner(rows: Rows[T], name: str) -> str:
    return next((version.owner for version in reversed(list_versions(rows, name))), "")


def _backfill_numbers(tx: Transaction, table: Table[T], name: str) -> int:
    """Persist version numbers that were only derived so far; return the name's highest number."""
    rows = tx.rows(table)
    versions = list_versions(rows, name)
    if tx.schema >= RECORDS_SCHEMA:
        for version in versions:
            if not rows.require(version.id).records:
                rows.update(version)
    return get_last_number(versions)


def find_superseded_version(rows: Rows[Secret], current: Secret, data: bytes) -> int:
    """Return the number of a version older than `current` that had this data, or 0.

    A newer value that was rolled back does not count, because redeploying it would not undo a
    rotation.
    """
    versions = list_versions(rows, get_original_name(current))
    creation_order = {v.id: (v.meta.created_ns, v.records[0].number) for v in versions}
    matches = [creation_order[v.id] for v in versions if hmac.compare_digest(v.spec.Data, data)]
    matches += [
        (value.created_ns, value.number)
        for version in versions
        for value in version.removed_values
        if hmac.compare_digest(value.digest, compute_digest(value.salt, data))
    ]
    return max(matches)[1] if matches and max(matches) < creation_order[current.id] else 0


def list_reverted_variables(rows: Rows[Secret], current: Secret, data: bytes) -> list[str]:
    """Return the variables to which an env file gives a value that has been replaced."""
    versions = list_versions(rows, get_original_name(current))
    present = parse_or_empty(current.spec.Data)
    replaced = {text for version in versions for text in _list_replaced_values(version, versions)}
    removed = [value for version in versions for value in version.removed_values if value.variables]
    valid = {text for item in present.items() for text in list_secret_values(*item)}

    def is_reverted(name: str, text: str) -> bool:
        if text in (list_secret_values(name, present[name]) if name in present else valid):
            return False
        return text in replaced or any(
            compute_digest(value.salt, text.encode()) in value.variables for value in removed
        )

    return sorted(
        name
        for name, value in parse_or_empty(data).items() - present.items()
        if any(is_reverted(name, text) for text in list_secret_values(name, value))
    )


def _list_replaced_values(version: Secret, versions: Sequence[Secret]) -> set[str]:
    """Return the values that the next version has replaced. A rollback replaces none."""
    number = version.records[-1].number
    later = [(r, v) for v in versions for r in v.records if r.number > number]
    if not later:
        return set()
    record, successor = min(later, key=lambda item: item[0].number)
    if record.cause is Cause.ROLLBACK:
        return set()
    is_rotation = record.cause is not Cause.STACK_DEPLOY or any(
        value.is_rotated and number < value.number < record.number  # it was removed first
        for other in versions
        for value in other.removed_values
    )
    before, after = parse_or_empty(version.spec.Data), parse_or_empty(successor.spec.Data)
    if SEALED.is_set(successor.spec.Labels):  # a removed line may be back, with a new value
        after = parse_or_empty(versions[-1].spec.Data) | after
    return list_replaced_values(before, after, is_rotation=is_rotation)


def merge_removed_values(
    survivor: Secret, removed: Secret, replaced: Collection[str]
) -> list[RemovedValue]:
    """Return the digests to store on a surviving version when `removed` is deleted."""
    values = [*survivor.removed_values, *removed.removed_values]
    if removed.spec.Driver is None and removed.spec.Data:  # driver values are never in stack files
        record = removed.records[0]
        value = RemovedValue(
            number=record.number,
            created_ns=removed.meta.created_ns,
            salt=removed.id,
            digest=compute_digest(removed.id, removed.spec.Data),
            is_rotated=record.cause is Cause.ROTATED,
            variables=[
                compute_digest(removed.id, text.encode())
                for text in sorted(replaced)[:_MAX_REMOVED_VARIABLES]
            ],
        )
        values.append(value)
    # Frequent rotations must not evict the original value, which a stack file may hold for years.
    max_digests = _MAX_SEALED_DIGESTS if SEALED.is_set(survivor.spec.Labels) else 0
    return [
        *_select_newest([value for value in values if not value.is_rotated], max_digests),
        *_select_newest([value for value in values if value.is_rotated], max_digests),
    ]


def _select_newest(values: Sequence[RemovedValue], max_digests: int) -> list[RemovedValue]:
    """Return the newest `MAX_REMOVED_VALUES` values, or as many as have `max_digests` in all."""
    ordered = sorted(values, key=lambda value: value.number)
    totals = accumulate(1 + len(value.variables) for value in reversed(ordered))
    return ordered[-max(MAX_REMOVED_VALUES, sum(total <= max_digests for total in totals)) :]


def split_surplus(view: View | Transaction, table: Table[T], name: str) -> tuple[list[T], list[T]]:
    """Return the surplus versions as two lists, (removable, still in use), each oldest first."""
    rows = view.rows(table)
    versions = list_versions(rows, name)
    surplus = [version for version in _list_surplus(view, versions) if is_older_version(version)]
    if not surplus:
        return [], []
    in_use_ids = {version.id for version in surplus if _is_in_use(view, version.id)}
    if surplus[-1] in versions[-2:]:
        # A gateway serves the previous version of a certificate until its key is rotated too.
        in_use_ids.update(collect_label_uses(view))
    newest = versions[-1]
    # Keep the rolled-back version, so that a sync recognizes its value and does not store it again.
    has_source = isinstance(newest, Secret) and newest.spec.Driver is not None
    if has_source and (rolled_back := find_rolled_back_version(rows, newest)):
        in_use_ids.add(rolled_back.id)
    return (
        [version for version in surplus if version.id not in in_use_ids],
        [version for version in surplus if version.id in in_use_ids],
    )


def list_retaining_referrers(view: View | Transaction, version_id: str) -> list[str]:
    """Return the services and stacks whose specs or revisions refer to a version."""
    services = {service.spec.Name for service in list_services_using(view, [version_id])}
    stacks = {f"stack {rev.stack}" for rev in view.stack_revisions.by(content=version_id)}
    return [*sorted(services), *sorted(stacks)]


def _list_surplus(view: View | Transaction, versions: list[T]) -> list[T]:
    if not versions:
        return []
    label_sets = (versions[-1].spec.Labels, *(cluster.spec.Labels for cluster in view.clusters))
    if labels := next(filter(KEEP_VERSIONS.is_set, label_sets), None):
        # An older release may have stored an invalid value, which must not remove anything.
        return versions[: -(KEEP_VERSIONS.find(labels) or KEEP_ALL)]
    return [v for v in versions[:-DEFAULT_KEEP_COUNT] if v.records[0].cause is not Cause.UNKNOWN]


def _is_in_use(view: View | Transaction, version_id: str) -> bool:
    has_tasks = any(map(is_active, view.tasks.by(content=version_id)))
    return has_tasks or bool(list_retaining_referrers(view, version_id))
