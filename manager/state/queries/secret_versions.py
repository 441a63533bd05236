"""Number the versions of a secret or config.

A version is an object of its own. The current version has the name; the older ones are renamed
(secret_names.py). Each time an object becomes current it gets a record with the name's next number,
so the current version always has the highest number. Objects that release 0.2 wrote have no
records, and are numbered in the order of their creation.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeVar

from msgspec.structs import replace

from manager.state.core.query import Rows, View
from manager.state.core.secret_references import secret_and_config_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.objects.version_record import VersionRecord
from manager.state.queries.secret_names import (
    VERSION_OF_LABEL,
    get_kind_name,
    get_original_name,
    is_older_version,
)
from skep.api.types.contents import Cause
from skep.api.types.tasks import TaskSpec

T = TypeVar("T", Secret, Config)


def list_older_versions(rows: Rows[T], name: str) -> list[T]:
    """Return the stored older versions of a name, sorted by id."""
    return rows.by(label=f"{VERSION_OF_LABEL}={name}")


def list_versions(rows: Rows[T], name: str) -> list[T]:
    """Return all versions of a name, oldest first. Each has at least one record."""
    stored = list_older_versions(rows, name)
    stored += [v for v in rows.by(name=name) if v.spec.Name == name and not is_older_version(v)]
    numbered = [version for version in stored if version.records]
    numbered.sort(key=lambda version: version.records[-1].number)
    unnumbered = sorted((version for version in stored if not version.records), key=_creation_order)
    return numbered + [
        replace(version, records=[VersionRecord(number=number, created_ns=version.meta.created_ns)])
        for number, version in enumerate(unnumbered, get_last_number(numbered) + 1)
    ]


def get_last_number(versions: Sequence[T]) -> int:
    """Return the highest number that a name has had, given the result of `list_versions`."""
    return max((max(v.records[-1].number, v.last_removed_number) for v in versions), default=0)


def get_number(rows: Rows[T], version: T) -> int:
    """Return the latest number of a stored version."""
    if not version.records:
        versions = list_versions(rows, get_original_name(version))
        version = next(other for other in versions if other.id == version.id)
    return version.records[-1].number


def get_current_since_ns(version: Secret | Config) -> int:
    """Return when a version last became the current one."""
    return version.records[-1].created_ns if version.records else version.meta.created_ns


def find_rolled_back(rows: Rows[T], current: T) -> T | None:
    """Return the version that was rolled back, unless a new version has been created since."""
    if not current.records or current.records[-1].cause is not Cause.ROLLBACK:
        return None
    by_number = {
        record.number: version
        for version in list_versions(rows, current.spec.Name)
        for record in version.records
        if record.cause is not Cause.ROLLBACK
    }
    latest = by_number.get(max(by_number, default=0))
    return None if latest is None or latest.id == current.id else latest


def _creation_order(version: Secret | Config) -> tuple[bool, int, int]:
    return not is_older_version(version), version.meta.created_ns, version.meta.version_index


def find_newest_versions(view: View | Transaction, spec: TaskSpec) -> dict[str, Secret | Config]:
    """Map the id of each outdated secret or config in a spec to its newest version."""
    newest: dict[str, Secret | Config] = {}
    for content_id in secret_and_config_ids(spec):
        for table in (view.secrets, view.configs):
            referenced = table.get(content_id)
            name = "" if referenced is None else referenced.spec.Labels.get(VERSION_OF_LABEL, "")
            latest = table.find(name=name) if name else None
            if latest is not None and latest.id != content_id:
                newest[content_id] = latest
    return newest


def describe_older_versions(view: View | Transaction, spec: TaskSpec) -> list[str]:
    """Return a warning for each older version of a secret or config that a spec uses."""
    return [
        f"the service uses an older version of {get_kind_name(new)} {new.spec.Name}"
        for new in find_newest_versions(view, spec).values()
    ]
