"""Rotate a secret or config: create a new version under the same name, and update its services.

A service in a canary or blue-green rollout has two sides, stable and canary, and both are updated.
`new_ids` maps the id of each older version to the id of the newest version.
"""

from __future__ import annotations

import hmac
from collections.abc import Mapping

from msgspec.structs import replace

from api.access.principal import Principal
from api.ids import new_object_id
from api.task_labels import has_same_tasks
from api.types.contents import RotateResponse
from api.types.services import ServiceSpec, UpdateState
from manager.cluster.env import ClusterEnv
from manager.cluster.refs import resolve
from manager.cluster.secrets_and_configs import (
    SecretOrConfigKind,
    T,
    check_gateway_tls_use,
    find_older_version_ids,
)
from manager.cluster.services.update import next_spec_version, with_new_spec
from manager.core.objects.rollout import Rollout
from manager.core.objects.secret import Secret
from manager.core.objects.service import Service
from manager.core.orchestrator.dirty import differs_beyond_versions
from manager.core.revisions import revisions_of
from manager.core.rollout.changes import active_rollout, record_service_change, stable_service
from manager.core.secret_labels import check_new_version, find_label_referrers
from manager.core.store.transaction import EditableRows, Transaction
from manager.secrets.core.names import VERSION_OF_LABEL, format_old_version_name, get_original_name
from manager.secrets.core.references import secret_and_config_ids, with_versions

_UNFINISHED_STATES = (UpdateState.UPDATING, UpdateState.PAUSED)


async def rotate_secret_or_config(
    env: ClusterEnv,
    kind: SecretOrConfigKind[T],
    ref: str,
    data: bytes,
    principal: Principal,
    labels: Mapping[str, str] | None = None,
) -> RotateResponse:
    """Create a new version, and update the services that use an older version.

    Each service follows its own update policy. The old version is renamed, and kept until a user
    removes it. Unchanged data creates no version, but services that were rolled back to an older
    version are still updated.

    labels:  the labels of the new version; None keeps the current labels.
    Errors:  a NotFound subclass, AmbiguousRef, InvalidSpec, and the errors of a service update.
    """

    def change(tx: Transaction) -> RotateResponse:
        newest, is_new = _store_version(tx, kind, ref, data, labels)
        service_names: set[str] = set()
        if is_new and isinstance(newest, Secret):
            check_new_version(tx, newest)
            service_names = set(find_label_referrers(tx, newest))
        tls_services, warnings = check_gateway_tls_use(tx, newest)
        service_names.update(tls_services)
        new_ids = dict.fromkeys(find_older_version_ids(tx, kind, newest.spec.Name), newest.id)
        services = [service for service in tx.services if _uses_old_version(tx, service, new_ids)]
        for service in services:
            _rotate_service(tx, service, new_ids, principal.author)
        return RotateResponse(
            ID=newest.id,
            Services=sorted(service_names | {service.spec.Name for service in services}),
            Jobs=sorted(service.spec.Name for service in services if service.job is not None),
            Unchanged=not is_new,
            Warnings=warnings,
        )

    return await env.store.update(change)


def _store_version(
    tx: Transaction,
    kind: SecretOrConfigKind[T],
    ref: str,
    data: bytes,
    labels: Mapping[str, str] | None,
) -> tuple[T, bool]:
    """Return the newest version, and whether it was created. `ref` may name any version."""
    rows = tx.rows(kind.table)
    requested = resolve(kind.table, rows, ref)
    name = get_original_name(requested)
    current = rows.find(name=name)
    template = (current or requested).spec
    new_labels = dict(template.Labels if labels is None else labels)
    new_labels.pop(VERSION_OF_LABEL, None)
    spec = replace(template, Name=name, Data=data, Labels=new_labels)
    kind.check(spec)
    if current is not None and hmac.compare_digest(data, current.spec.Data):
        return rows.update(replace(current, spec=spec)), False
    if current is not None:
        retire_version(rows, current)
    return rows.create(kind.factory(new_object_id(), spec)), True


def retire_version(rows: EditableRows[T], current: T) -> None:
    """Turn the newest version into an older version, which frees its name."""
    name = current.spec.Name
    labels = {**current.spec.Labels, VERSION_OF_LABEL: name}
    renamed = replace(current.spec, Name=format_old_version_name(name, current.id), Labels=labels)
    rows.update(replace(current, spec=renamed))


def _uses_old_version(tx: Transaction, service: Service, new_ids: Mapping[str, str]) -> bool:
    """Return whether the service, or the stable side of its rollout, has a version to replace."""
    if service.is_removed:
        return False
    specs = [service.spec]
    rollout = active_rollout(tx, service.id)
    if rollout is not None and _has_distinct_sides(tx, service, rollout):
        specs.append(stable_service(tx, service, rollout).spec)
    return any(id_ in new_ids for spec in specs for id_ in secret_and_config_ids(spec.TaskTemplate))


def _has_distinct_sides(tx: Transaction, service: Service, rollout: Rollout) -> bool:
    return differs_beyond_versions(service.spec, stable_service(tx, service, rollout).spec)


def _rotate_service(
    tx: Transaction, service: Service, new_ids: Mapping[str, str], author: str
) -> None:
    rollout = active_rollout(tx, service.id)
    if rollout is not None and _has_distinct_sides(tx, service, rollout):
        _rotate_both_sides(tx, service, rollout, new_ids)
        return
    # Do not run a job again: repeating a migration or a restore could destroy data.
    updated = replace(
        with_new_spec(service, _with_new_ids(service.spec, new_ids), tx.now_ns), job=service.job
    )
    status = service.update_status
    if rollout is None and status is not None and status.State in _UNFINISHED_STATES:
        updated = _keep_rollback_target(service, updated, new_ids)
    record_service_change(tx, service, tx.services.update(updated), author)


def _keep_rollback_target(
    original: Service, updated: Service, new_ids: Mapping[str, str]
) -> Service:
    """Make a rollback undo the unfinished update, and not the rotation that interrupted it."""
    if original.previous_spec is None:
        return updated
    previous_spec, previous_version = (
        _with_new_ids(original.previous_spec, new_ids),
        _secondary_spec_version(updated.spec_version),
    )
    if previous_spec == updated.spec:  # the unfinished update is a rotation too
        previous_spec, previous_version = original.previous_spec, original.previous_spec_version
    return replace(
        updated,
        previous_spec=previous_spec,
        previous_spec_version=previous_version,
        previous_registry_auth=original.previous_registry_auth,
    )


def _rotate_both_sides(
    tx: Transaction, service: Service, rollout: Rollout, new_ids: Mapping[str, str]
) -> None:
    """Update a rollout's stable and canary revisions in place.

    The rollout continues, and the new version stays in use even if it is aborted. The orchestrator
    then replaces the tasks of both sides.
    """
    version = next_spec_version(service)
    spec_versions = {rollout.canary: version, rollout.stable: _secondary_spec_version(version)}
    updated = replace(service, spec=_with_new_ids(service.spec, new_ids), spec_version=version)
    previous_spec = service.previous_spec
    for revision in revisions_of(tx, service.id):
        if revision.number not in spec_versions:
            continue
        spec, spec_version = _with_new_ids(revision.spec, new_ids), spec_versions[revision.number]
        tx.revisions.update(replace(revision, spec=spec, spec_version=spec_version))
        if previous_spec is not None and has_same_tasks(previous_spec, revision.spec):
            rotated = _with_new_ids(previous_spec, new_ids)
            updated = replace(updated, previous_spec=rotated, previous_spec_version=spec_version)
    tx.services.update(updated)


def _secondary_spec_version(spec_version: int) -> int:
    """Return a spec version for a second spec that is written in the same transaction.

    It is negative, so that it cannot collide with ordinary versions, which are log indexes.
    """
    return -spec_version


def _with_new_ids(spec: ServiceSpec, new_ids: Mapping[str, str]) -> ServiceSpec:
    return replace(spec, TaskTemplate=with_versions(spec.TaskTemplate, new_ids))
