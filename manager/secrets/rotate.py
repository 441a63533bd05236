"""Rotate a secret or config: store a new version under the same name, and update its services.

A dry run does the same in a transaction that is discarded, and reports the effects.
"""

from __future__ import annotations

import hmac
from collections.abc import Mapping

from msgspec.structs import replace

from manager.orchestrator.claims.core.passwords import reject_former_passwords
from manager.orchestrator.core.database_passwords import with_newest_versions
from manager.orchestrator.core.reload_planning import is_reload
from manager.orchestrator.core.reload_progress import list_notified_ids
from manager.routing.env import ClusterEnv
from manager.secrets.carry_passwords import Initiator
from manager.secrets.core.expiry import has_expiry_date, inherit_labels
from manager.secrets.core.password_rotation import check_returning_copies, list_databases_reading
from manager.secrets.core.revocations import (
    reject_revoked_data,
)
from manager.secrets.core.versions import make_current
from manager.secrets.distribute import distribute_version
from manager.secrets.kinds import SECRET, SecretOrConfigKind
from manager.secrets.sources import Rotation, find_source
from manager.state.core.query import Rows
from manager.state.core.tables import ROLLOUTS, SERVICES
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.secret_versions import (
    VERSION_OF_LABEL,
    T,
    get_original_name,
    list_older_versions,
)
from manager.state.queries.task_state import is_active
from manager.state.refs import resolve
from skep.api.access.principal import Principal
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import Unrestricted
from skep.api.env_files import replace_variable
from skep.api.errors import Conflict, InvalidArgument
from skep.api.ids import new_object_id
from skep.api.labels.change_mode import get_change_signal
from skep.api.labels.secret_variables import to_variable_value
from skep.api.labels.table.secrets import EXPIRES
from skep.api.types.deploys.contents import (
    Cause,
    ContentVersion,
    PlannedUpdate,
    RotateResponse,
    RotationPlan,
    UpdateAction,
)


async def rotate_secret_or_config(
    env: ClusterEnv,
    kind: SecretOrConfigKind[T],
    ref: str,
    data: bytes | None,
    principal: Principal,
    labels: Mapping[str, str] | None = None,
    *,
    expires: str = "",
    skips_canary: bool = False,
) -> RotateResponse:
    """Store `data` as a new version; if it is None, fetch the value from the secret's source.

    Errors:  InvalidArgument, Conflict, and any error of `_store_version` or the source.
    """
    rotation = await prepare_rotation(
        env, kind, ref, data, principal.author, labels, expires=expires, skips_canary=skips_canary
    )
    return await env.store.update(rotation)


async def prepare_rotation(
    env: ClusterEnv,
    kind: SecretOrConfigKind[T],
    ref: str,
    data: bytes | None,
    author: str,
    labels: Mapping[str, str] | None = None,
    *,
    expires: str = "",
    skips_canary: bool = False,
) -> Rotation:
    """Obtain the new value, and return the transaction function that stores it."""
    view = await env.store.read_current()
    newest = resolve_newest(kind, view.rows(kind.table), ref)
    source = find_source(newest.spec)
    if data is None and source and source.prepare_rotation and isinstance(newest, Secret):
        if expires:
            raise InvalidArgument(
                f"secret {newest.spec.Name} also gets versions without a rotation: instead of "
                f"--expires, give it the label {EXPIRES} with a duration"
            )
        return await source.prepare_rotation(env, newest, author, skips_canary)
    value, cause = await _choose_value(env, kind, newest, data)

    def change(tx: Transaction) -> RotateResponse:
        if data is None and resolve_newest(kind, tx.rows(kind.table), ref).id != newest.id:
            raise Conflict(f"{kind.table.kind} {ref} got another version meanwhile: try again")
        return _store_version(
            tx,
            kind,
            ref,
            value,
            author=author,
            rights=env.rights,
            cause=cause,
            labels=labels,
            expires=expires,
            skips_canary=skips_canary,
        )

    return change


def prepare_variable_rotation(
    ref: str, variable: str, value: ContentVersion, author: str, rights: Rights | Unrestricted
) -> Rotation:
    """Return the transaction function that changes one variable of an env-file secret.

    It reads the other variables in the transaction, so that it undoes no concurrent change.
    """

    def change(tx: Transaction) -> RotateResponse:
        newest = resolve_newest(SECRET, tx.secrets, ref)
        try:
            data = _with_variable(newest, variable, value.Data or b"")
        except InvalidArgument as error:
            raise InvalidArgument(
                f"cannot change the variable in secret {get_original_name(newest)}: {error.message}"
            ) from None
        return _store_version(
            tx,
            SECRET,
            ref,
            data,
            author=author,
            rights=rights,
            cause=Cause.ROTATED,
            is_edit=True,
            expires=value.Expires,
            skips_canary=value.SkipCanary,
        )

    return change


def _with_variable(secret: Secret, variable: str, content: bytes) -> bytes:
    if find_source(secret.spec) or (secret.spec.Templating and secret.spec.Templating.Name):
        raise InvalidArgument("a driver or a template supplies its content")
    if not (value := to_variable_value(variable, content)):
        raise InvalidArgument("the new value is empty")
    return replace_variable(secret.spec.Data, variable, value)


def resolve_newest(kind: SecretOrConfigKind[T], rows: Rows[T], ref: str) -> T:
    """Return the current version of `ref`, or `ref`'s own version if there is no current one."""
    requested = resolve(kind.table, rows, ref)
    return rows.find(name=get_original_name(requested)) or requested


def _store_version(
    tx: Transaction,
    kind: SecretOrConfigKind[T],
    ref: str,
    data: bytes,
    *,
    author: str,
    rights: Rights | Unrestricted,
    cause: Cause,
    is_edit: bool = False,
    labels: Mapping[str, str] | None = None,
    expires: str,
    skips_canary: bool,
) -> RotateResponse:
    """Store a new version, and update services that use an older one. `ref` may be any version.

    Unchanged data creates no version, but services that rolled back to an older version are still
    updated. Empty data always creates a version: each task then fetches its value again.

    is_edit:  the data is the stored env file with one change, so its other variables may follow.
    labels:   the labels of the new version; None inherits all labels except a fixed expiry date.
    expires:  a new value for the label `skep.expires`.
    Errors:   a NotFound subclass, AmbiguousRef, InvalidSpec, and any error of a service update.
    """
    rows = tx.rows(kind.table)
    newest = resolve_newest(kind, rows, ref)
    name = get_original_name(newest)
    is_unchanged = newest.spec.Name == name and _has_same_data(newest, data)
    if labels is None:
        labels = newest.spec.Labels if is_unchanged else inherit_labels(newest.spec.Labels, {})
    new_labels = dict(labels)
    if expires and expires != labels.get(EXPIRES.name):
        new_labels[EXPIRES.name] = EXPIRES.normalize(expires)
        EXPIRES.parse(new_labels)
    new_labels.pop(VERSION_OF_LABEL, None)
    spec = replace(newest.spec, Name=name, Data=data, Labels=new_labels)
    kind.check(spec)
    if isinstance(newest, Secret) and newest.spec.Name != name:  # it has no current version
        reject_revoked_data(tx, get_owner(newest), data)
    if is_unchanged:
        current = newest if spec == newest.spec else rows.update(replace(newest, spec=spec))
    else:
        new = kind.factory(new_object_id(), spec)
        current = make_current(tx, kind.table, new, new_labels, author=author, cause=cause)
        for old in list_databases_reading(tx, {v.id for v in list_older_versions(rows, name)}):
            reject_former_passwords(tx, old, replace(old, spec=with_newest_versions(tx, old.spec)))
    warnings: list[str] = check_returning_copies(tx, current)
    initiator = Initiator(rights, editable_id=current.id if is_edit and not is_unchanged else "")
    response: RotateResponse = distribute_version(
        tx,
        current,
        author,
        is_new=not is_unchanged,
        skips_canary=lambda _: skips_canary,
        initiator=initiator,
    )
    if has_expiry_date(newest.spec.Labels) and not EXPIRES.is_set(new_labels):
        warnings += [f"the date in {EXPIRES} stays with the old version: --expires sets a new one"]
    return replace(response, Warnings=[*response.Warnings, *warnings])


async def _choose_value(
    env: ClusterEnv, kind: SecretOrConfigKind[T], newest: T, data: bytes | None
) -> tuple[bytes, Cause]:
    """Return the user's data, or else the source's next value. Errors: InvalidArgument."""
    subject = f"{kind.table.kind} {get_original_name(newest)}"
    source = find_source(newest.spec)
    if data is not None:
        if source is not None and source.no_data_reason:
            raise InvalidArgument(
                f"{subject} takes no content from a file: {source.no_data_reason}"
            )
        if source is not None and not data:
            raise InvalidArgument(f"the new content of {subject} is empty")
        return data, Cause.ROTATED
    if source is None or not isinstance(newest, Secret):
        raise InvalidArgument(
            f"{subject} is neither generated nor read from an outside store: name a file with "
            "the new content, or - for standard input"
        )
    return b"" if source.fetch is None else await source.fetch(env, newest), source.cause


def _has_same_data(version: T, data: bytes) -> bool:
    return bool(data) and hmac.compare_digest(data, version.spec.Data)


async def plan_rotation(
    env: ClusterEnv,
    kind: SecretOrConfigKind[T],
    ref: str,
    data: bytes | None,
    expires: str = "",
    *,
    skips_canary: bool = False,
) -> RotationPlan:
    """Return the effects of a rotation, and change nothing. Raises if the rotation would fail."""
    rotate = await prepare_rotation(
        env, kind, ref, data, "", expires=expires, skips_canary=skips_canary
    )
    return await simulate_rotation(env, kind, rotate)


async def simulate_rotation(
    env: ClusterEnv, kind: SecretOrConfigKind[T], rotate: Rotation
) -> RotationPlan:
    """Return the effects of a prepared rotation, and change nothing."""

    def change(tx: Transaction) -> RotationPlan:
        response = rotate(tx)
        rows = tx.rows(kind.table)
        older_ids = {v.id for v in list_older_versions(rows, rows.require(response.ID).spec.Name)}
        for name in response.ChangedSecrets or ():
            older_ids |= {version.id for version in list_older_versions(tx.secrets, name)}
        updates: dict[str, PlannedUpdate] = {
            name: PlannedUpdate(Service=name, Action=UpdateAction.REREAD)
            for name in response.Services
        }
        rollout_ids = {new.id for table, _, new in tx.changes() if table is ROLLOUTS and new}
        for table, before, after in tx.changes():
            if table is SERVICES and isinstance(before, Service) and isinstance(after, Service):
                action = _choose_action(before, after)
                is_deferred = action is UpdateAction.NEXT_RUN
                updates[after.spec.Name] = PlannedUpdate(
                    Service=after.spec.Name,
                    Action=action,
                    Tasks=0 if is_deferred else _count_affected_tasks(tx, after, older_ids),
                    Strategy=_get_strategy(tx, after) if after.id in rollout_ids else "",
                )
        return RotationPlan(
            Version=response.Version,
            Unchanged=response.Unchanged,
            Updates=[*updates.values()],
            Warnings=response.Warnings,
            ChangedSecrets=response.ChangedSecrets,
        )

    return await env.store.dry_run(change)


def _choose_action(before: Service, after: Service) -> UpdateAction:
    if is_reload(before.spec, after.spec):
        return UpdateAction.SIGNAL if get_change_signal(after.spec.Labels) else UpdateAction.SWITCH
    return UpdateAction.RESTART if after.job is None else UpdateAction.NEXT_RUN


def _count_affected_tasks(tx: Transaction, service: Service, older_ids: set[str]) -> int:
    """Return the number of tasks that would be replaced or notified."""
    tasks = tx.tasks.by(service=service.id)
    return sum(is_active(t) and not older_ids.isdisjoint(list_notified_ids(t)) for t in tasks)


def _get_strategy(tx: Transaction, service: Service) -> str:
    rollout = tx.rollouts.require(service.id)
    if rollout.is_finished:
        return ""
    return "blue-green" if rollout.is_blue_green else "canary"
