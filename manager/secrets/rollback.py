"""Roll a secret or config back: make an older version current again, under a new number.

The version keeps its id, so the tasks that still use it are not replaced. Like every undo, a
rollback skips the steps of a canary.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.routing.env import ClusterEnv
from manager.secrets.carry_passwords import Initiator
from manager.secrets.core.expiry import inherit_labels
from manager.secrets.core.failed_versions import find_service_that_failed
from manager.secrets.core.password_rotation import check_returning_copies
from manager.secrets.core.versions import make_current
from manager.secrets.distribute import distribute_version
from manager.secrets.kinds import SecretOrConfigKind
from manager.secrets.rotate import resolve_newest
from manager.secrets.sources import find_source
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.secret_versions import (
    VERSION_OF_LABEL,
    T,
    get_original_name,
    is_older_version,
    list_versions,
)
from manager.state.queries.stacks import keeps_old_behavior
from skep.api.access.principal import Principal
from skep.api.behavior_changes.v0_6 import FAILED_ROLLBACK_TARGETS, IMMEDIATE_SECRET_ROLLBACKS
from skep.api.errors import Conflict, NotFound
from skep.api.types.deploys.contents import Cause, RotateResponse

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
        distribute = partial(
            distribute_version,
            tx,
            skips_canary=partial(_skips_canary, tx),
            initiator=Initiator(env.rights),
        )
        if not is_older_version(target):
            return distribute(target, author, is_new=False)
        warnings = _check_target(
            tx, subject, list_versions(rows, name), target, is_named=bool(number)
        )
        siblings: list[T] = []
        if isinstance(target, Secret) and isinstance(newest, Secret):
            siblings = [_restore(tx, kind, v, author) for v in _list_siblings(tx, newest, target)]
        current = _restore(tx, kind, target, author)
        if not siblings:
            warnings += check_returning_copies(tx, current)
        response = distribute(current, author, is_new=True, siblings=siblings)
        warnings += response.Warnings
        for sibling in siblings:
            distribute(sibling, author, is_new=True)
            warnings.append(f"secret {sibling.spec.Name} reads the same path, and went back too")
        restored_number = current.records[-1].restored_number
        return replace(response, RestoredVersion=restored_number, Warnings=warnings)

    return await env.store.update(change)


def _skips_canary(tx: Transaction, service: Service) -> bool:
    return not keeps_old_behavior(tx, service.spec, IMMEDIATE_SECRET_ROLLBACKS)


def _check_target(
    tx: Transaction, subject: str, versions: Sequence[T], target: T, *, is_named: bool
) -> list[str]:
    """Return a warning if the target has failed. Errors: Conflict, unless the user has named it."""
    service = find_service_that_failed(tx, target.id)
    if service is None:
        return []
    numbers = {version.id: version.records[-1].number for version in versions}
    problem = f"version {numbers[target.id]} of {subject} has failed in {service.spec.Name}"
    if is_named or keeps_old_behavior(tx, service.spec, FAILED_ROLLBACK_TARGETS):
        return [problem]
    advice = f"add `--to {numbers[target.id]}` to return to it anyway"
    if working := [id_ for id_ in numbers if find_service_that_failed(tx, id_) is None]:
        number = numbers[working[-1]]
        is_current = working[-1] == versions[-1].id
        advice += "" if is_current else f", or `--to {number}` for the last version that worked"
    raise Conflict(f"{problem}: {advice}")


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
