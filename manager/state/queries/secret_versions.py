"""Name and number the versions of a secret or config, and find them by name.

Each version is a separate object. A rotation creates a new object under the same name, and keeps
the previous one under a suffixed name, with a label that holds the original name.

Each time an object becomes current it gets a record with the next version number, so the current
version always has the highest number. Objects written by release 0.2 have no records, and are
numbered in the order of their creation.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, TypeVar

from msgspec.structs import replace

from manager.state.core.query import Rows, View
from manager.state.core.secret_references import list_secret_and_config_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret, VersionRecord
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.secrets import VERSION_OF
from skep.api.types.deploys.contents import Cause
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.tasks import TaskSpec

VERSION_OF_LABEL: Final = VERSION_OF.name
"""The label on an older version that holds the original name of the secret or config."""

_MAX_NAME_LENGTH: Final = 64
_ID_PREFIX_LENGTH: Final = 12
_MAX_STEM_LENGTH: Final = _MAX_NAME_LENGTH - len(".") - _ID_PREFIX_LENGTH

T = TypeVar("T", Secret, Config)


def format_old_version_name(name: str, object_id: str) -> str:
    """Return the name of an older version: the original name and a prefix of its id."""
    return f"{name[:_MAX_STEM_LENGTH]}.{object_id[:_ID_PREFIX_LENGTH]}"


def check_version_label(name: str, labels: Mapping[str, str], stored: Mapping[str, str]) -> None:
    """Reject a label that passes an object off as another's version. Errors: InvalidSpec.

    The label is allowed on a copy of an older version, which is recognized by its name prefix.
    """
    original = labels.get(VERSION_OF_LABEL)
    if original is None or original == stored.get(VERSION_OF_LABEL):
        return
    if not name.startswith(f"{original[:_MAX_STEM_LENGTH]}."):
        raise InvalidSpec(
            f"label {VERSION_OF_LABEL} marks the older versions of a name, and Skep sets it: "
            "remove it, or add a version with `skep secret rotate` or `skep config rotate`"
        )


def get_kind_name(version: Secret | Config) -> str:
    """Return `secret` or `config`."""
    return "secret" if isinstance(version, Secret) else "config"


def get_original_name(version: Secret | Config) -> str:
    """Return the name by which services refer to a version."""
    return version.spec.Labels.get(VERSION_OF_LABEL, version.spec.Name)


def is_older_version(version: Secret | Config) -> bool:
    """Return whether a newer version has replaced a secret or config."""
    return VERSION_OF_LABEL in version.spec.Labels


def find_secret(view: View | Transaction, labels: Mapping[str, str], name: str) -> Secret | None:
    """Return the secret with this name. If `labels` name a stack, its secrets take precedence."""
    stack = labels.get(NAMESPACE_LABEL, "")
    for full_name in (f"{stack}_{name}", name) if stack else (name,):
        secret = view.unfiltered.secrets.find(name=full_name)
        if secret is not None and not secret.is_internal:
            return secret
    return None


def list_stored_versions(view: View | Transaction, ids: Iterable[str]) -> list[Secret | Config]:
    """Return the secrets and configs with these ids, except removed ones."""
    return [version for id_ in ids if (version := view.secrets.get(id_) or view.configs.get(id_))]


def list_older_versions(rows: Rows[T], name: str) -> list[T]:
    """Return the stored older versions of the named secret or config, sorted by id."""
    return rows.by(label=f"{VERSION_OF_LABEL}={name}")


def list_versions(rows: Rows[T], name: str) -> list[T]:
    """Return all versions of the named secret or config, oldest first; each has a record."""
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
    """Return the highest version number ever used, given the result of `list_versions`."""
    return max((max(v.records[-1].number, v.last_removed_number) for v in versions), default=0)


def get_number(rows: Rows[T], version: T) -> int:
    """Return a stored version's number, or its latest number if it has been restored."""
    if not version.records:
        versions = list_versions(rows, get_original_name(version))
        version = next(other for other in versions if other.id == version.id)
    return version.records[-1].number


def get_current_since_ns(version: Secret | Config) -> int:
    """Return when a version last became the current one."""
    return version.records[-1].created_ns if version.records else version.meta.created_ns


def find_rolled_back_version(rows: Rows[T], current: T) -> T | None:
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
    for object_id in list_secret_and_config_ids(spec):
        for table in (view.secrets, view.configs):
            referenced = table.get(object_id)
            name = "" if referenced is None else referenced.spec.Labels.get(VERSION_OF_LABEL, "")
            latest = table.find(name=name) if name else None
            if latest is not None and latest.id != object_id:
                newest[object_id] = latest
    return newest


def describe_older_versions(view: View | Transaction, spec: TaskSpec) -> list[str]:
    """Return a warning for each older version of a secret or config that a spec uses."""
    return [
        f"the service uses an older version of {get_kind_name(new)} {new.spec.Name}"
        for new in find_newest_versions(view, spec).values()
    ]
