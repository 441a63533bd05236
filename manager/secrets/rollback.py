"""Roll a secret or config back: make an older version current again, under a new number.

The version keeps its id, so the tasks that still use it are not replaced.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from manager.routing.env import ClusterEnv
from manager.secrets.core.expiry import inherit_labels
from manager.secrets.core.versions import make_current
from manager.secrets.distribute import distribute_version
from manager.secrets.kinds import SecretOrConfigKind
from manager.secrets.rotate import resolve_newest
from manager.secrets.sources import find_source
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import Secret
from manager.state.queries.secret_versions import (
    VERSION_OF_LABEL,
    T,
    get_original_name,
    is_older_version,
    list_versions,
)
from skep.api.access.principal import Principal
from skep.api.errors import Conflict, NotFound
from skep.api.types.contents import Cause, RotateResponse

_MAX_LISTED_NUMBERS: Final = 20


async def roll_back_secret_or_config(
    env: ClusterEnv, kind: SecretOrConfigKind[T], ref: str, number: int, principal: Principal
) -> RotateResponse:
    """Restore the content of version `number`, or of the previous version if `number` is 0.

    The current labels and driver are kept, except that an expiry date stays with its version.
    Errors:  a NotFound subclass, AmbiguousRef, Conflict, and the errors of a service update.
    """

    def change(tx: Transaction) -> RotateResponse:
        rows = tx.rows(kind.table)
        newest = resolve_newest(kind, rows, ref)
        name, author = get_original_name(newest), principal.author
        subject = f"{kind.table.kind} {name}"
        target = rows.require(_find_target(subject, list_versions(rows, name), number).id)
        if not newest.spec.Data or not target.spec.Data:
            raise Conflict(
                f"{subject} has no stored value to return to, because each task fetches its own: "
                f"`skep secret rotate {name}` makes the tasks fetch it again"
            )
        if not is_older_version(target):
            return distribute_version(tx, target, author, is_new=False)
        siblings: list[T] = []
        if isinstance(target, Secret) and isinstance(newest, Secret):
            siblings = [_restore(tx, kind, v, author) for v in _list_siblings(tx, newest, target)]
        current = _restore(tx, kind, target, author)
        response = distribute_version(tx, current, author, is_new=True, siblings=siblings)
        warnings = list(response.Warnings)
        for sibling in siblings:
            distribute_version(tx, sibling, author, is_new=True)
            warnings.append(f"secret {sibling.spec.Name} reads the same path, and went back too")
        restored_number = current.records[-1].restored_number
        return replace(response, RestoredVersion=restored_number, Warnings=warnings)

    return await env.store.update(change)


def _list_siblings(tx: Transaction, newest: Secret, target: Secret) -> list[Secret]:
    """Return the versions of other secrets that must be rolled back together with `target`."""
    source = find_source(newest.spec)
    if source is None or source.list_rollback_siblings is None:
        return []
    return source.list_rollback_siblings(tx, newest, target)


def _restore(tx: Transaction, kind: SecretOrConfigKind[T], target: T, author: str) -> T:
    rows = tx.rows(kind.table)
    newest = resolve_newest(kind, rows, target.id)
    if isinstance(target, Secret) and isinstance(newest, Secret):
        rows.update(replace(target, spec=replace(target.spec, Driver=newest.spec.Driver)))
    labels = inherit_labels(newest.spec.Labels, target.spec.Labels)
    labels.pop(VERSION_OF_LABEL, None)
    return make_current(tx, kind.table, target, labels, author=author, cause=Cause.ROLLBACK)


def _find_target(subject: str, versions: Sequence[T], number: int) -> T:
    if not number:
        older = [version for version in versions if is_older_version(version)]
        if not older:
            raise Conflict(f"{subject} has no older version to return to")
        return older[-1]
    by_number = {record.number: version for version in versions for record in version.records}
    if number not in by_number:
        kept = ", ".join(map(str, sorted(by_number)[-_MAX_LISTED_NUMBERS:]))
        raise NotFound(f"{subject} has no version {number}: its newest versions are {kept}")
    return by_number[number]
