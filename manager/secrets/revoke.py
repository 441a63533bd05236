"""Revoke a leaked version of a secret: erase it, and store the digests that refuse its values.

Nothing may still need these values, so a revocation restarts no task and breaks no rollback.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence, Set
from functools import partial

from msgspec.structs import replace

from manager.orchestrator.core.reload_progress import request_reload
from manager.routing.env import ClusterEnv
from manager.secrets.core.revocations import (
    compute_digests,
    list_revocations,
    map_plain_values,
    map_secret_values,
)
from manager.secrets.core.usage import collect_label_uses, is_active, list_services_using
from manager.secrets.core.variables import join_variable_names, may_show_name
from manager.secrets.core.versions import remove_version
from manager.secrets.kinds import SECRET
from manager.secrets.queries import resolve_versions
from manager.state.core.secret_references import references_any, replace_version_ids
from manager.state.core.tables import SECRETS
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Revocation, Secret
from manager.state.objects.stack import StackSnapshot
from manager.state.objects.task import Task
from manager.state.queries.data_owners import get_scope_id
from manager.state.queries.node_status import is_up
from manager.state.queries.secret_versions import (
    get_original_name,
    is_older_version,
    list_versions,
)
from manager.state.queries.specs_in_use import specs_in_use
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import Conflict, NotFound
from skep.api.labels.table.secrets import SEALED, SealedForm
from skep.api.types.deploys.contents import RevokedVersion, RevokeResponse
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState


async def revoke_version(env: ClusterEnv, ref: str, number: int) -> RevokeResponse:
    """Revoke a version, and the other older versions in its scope that share a revoked value.

    Errors:  a NotFound subclass, AmbiguousRef, PermissionDenied; Conflict if a value is in use.
    """
    return await env.store.update(partial(_revoke, rights=env.rights, ref=ref, number=number))


def _revoke(
    tx: Transaction, rights: Rights | Unrestricted, ref: str, number: int
) -> RevokeResponse:
    versions = resolve_versions(tx, SECRET, ref)
    name, stack = get_original_name(versions[-1]), get_owner(versions[-1])
    target = next((v for v in versions if _has_number(v, number)), None)
    if rights is not UNRESTRICTED:
        rights.require("delete", "secret", get_owner(target or versions[-1]), name)
    if target is None:
        if any(r.name == name and _has_number(r, number) for r in list_revocations(tx, stack)):
            return RevokeResponse()
        raise NotFound(f"secret {name} has no version {number}: see `skep secret history {name}`")
    subject = f"version {number} of secret {name}"
    names, warnings = _select_values(tx, target, subject)
    values = names.keys()
    copies = _list_copies(tx, target, values)
    if users := sorted({*_iter_users(tx, copies), *_iter_plain_users(tx, target, values)}):
        raise Conflict(
            f"a value of {subject} is still used by {', '.join(users)}: give them a new value, "
            "and wait until their updates have ended and their old tasks have stopped"
        )
    nodes = filter(None, (tx.nodes.get(task.node_id) for task in _list_tasks(tx, copies)))
    warnings += [
        f"node {node} is down, and has the value in its memory until it returns or restarts"
        for node in sorted({node.display_name for node in nodes})
    ]
    _erase(tx, copies, values)
    erased = [RevokedVersion(get_original_name(v), v.records[-1].number) for v in copies]
    variables = sorted(filter(may_show_name, {*names.values()}))
    if SEALED.find(target.spec.Labels) is SealedForm.VARIABLES and not any(names.values()):
        warnings.append("no replaced variable looks like a credential, so each value may return")
    return RevokeResponse(Erased=erased, Variables=variables, Warnings=warnings)


def _has_number(version: Secret | Revocation, number: int) -> bool:
    return any(record.number == number for record in version.records)


def _select_values(
    tx: Transaction, target: Secret, subject: str
) -> tuple[dict[bytes, str], list[str]]:
    """Return the values to revoke, with their variables, and a warning of those that must stay."""
    name = get_original_name(target)
    if not target.spec.Data:
        raise Conflict(f"{subject} has no stored value: revoke the tasks' values at their source")
    current = tx.secrets.find(name=name)
    present = map_secret_values(current.spec.Data) if current else {}
    if target.spec.Data.strip() in present:
        raise Conflict(
            f"{subject} has the present value: first replace it with `skep secret rotate {name}`"
        )
    values = map_secret_values(target.spec.Data)
    kept = {present[value] for value in values.keys() & present.keys()}
    warning = (
        "not revoked, because the current version has the same value: "
        f"{join_variable_names(sorted(kept - {''})) or 'a password'}. Rotate and revoke again"
    )
    return {v: name for v, name in values.items() if v not in present}, [warning] if kept else []


def _list_copies(tx: Transaction, target: Secret, values: Set[bytes]) -> list[Secret]:
    """Return the versions in the target's scope that have any of the values, with their numbers."""
    scope_id = get_scope_id(tx, get_owner(target))
    names = {
        secret.id: get_original_name(secret)
        for secret in tx.secrets
        if get_scope_id(tx, get_owner(secret)) == scope_id
        and not secret.is_internal
        and not values.isdisjoint(map_secret_values(secret.spec.Data))
    }
    versions = (v for name in sorted({*names.values()}) for v in list_versions(tx.secrets, name))
    return [version for version in versions if version.id in names]


def _iter_users(tx: Transaction, versions: Sequence[Secret]) -> Iterator[str]:
    """Yield the objects that need a version. Admission hides other scopes' quoted services."""
    ids, label_uses = {version.id for version in versions}, collect_label_uses(tx)
    for version in versions:
        if not is_older_version(version):
            yield f"secret {version.spec.Name}"
            continue
        yield from (f"service '{name}'" for name, _ in label_uses.get(version.id, ()))
        for revision in tx.stack_revisions.by(content=version.id):
            if not revision.state.is_final:
                yield "a deploy in progress"
    for service in list_services_using(tx, ids):
        if any(references_any(spec.TaskTemplate, ids) for spec in specs_in_use(tx, service)):
            yield f"service '{service.spec.Name}'"
    for task in _list_tasks(tx, versions):
        if task.desired_state <= TaskState.COMPLETE or is_up(tx.nodes.get(task.node_id)):
            yield f"service '{task.service_name}'"


def _iter_plain_users(tx: Transaction, target: Secret, values: Set[bytes]) -> Iterator[str]:
    """Yield the services whose variables have a value, or get it back if a deploy fails."""
    specs = [(get_owner(s), spec) for s in tx.services for spec in specs_in_use(tx, s)]
    specs += [(r.stack, s.spec) for r in tx.stack_revisions for s in r.baseline.services.values()]
    scope_id = get_scope_id(tx, get_owner(target))
    for stack, spec in specs:
        if get_scope_id(tx, stack) == scope_id and not values.isdisjoint(map_plain_values(spec)):
            yield f"a variable of service '{spec.Name}'"


def _list_tasks(tx: Transaction, versions: Sequence[Secret]) -> list[Task]:
    return [task for v in versions for task in tx.tasks.by(content=v.id) if is_active(task)]


def _erase(tx: Transaction, versions: Sequence[Secret], values: Set[bytes]) -> None:
    """Replace versions with revocations, and point earlier specs to the newest version."""
    for version in versions:
        remove_version(tx, SECRETS, version)
        revocation = Revocation(
            id=version.id,
            name=get_original_name(version),
            owner=get_owner(version),
            records=version.records,
            digests=compute_digests(
                version.id, values & map_secret_values(version.spec.Data).keys()
            ),
        )
        tx.revocations.create(revocation)
    new_ids = {
        version.id: newest.id
        for version in versions
        for newest in list_versions(tx.secrets, get_original_name(version))[-1:]
    }
    _update_services(tx, new_ids)
    ids = {version.id for version in versions}
    for revision in {r.id: r for id_ in ids for r in tx.stack_revisions.by(content=id_)}.values():
        snapshot = _update_snapshot(revision.snapshot, new_ids, ids)
        baseline = _update_snapshot(revision.baseline, new_ids, ids)
        tx.stack_revisions.update(replace(revision, snapshot=snapshot, baseline=baseline))


def _update_services(tx: Transaction, new_ids: Mapping[str, str]) -> None:
    for service in list_services_using(tx, new_ids):
        previous = service.previous_spec and _with_ids(service.previous_spec, new_ids)
        tx.services.update(replace(service, previous_spec=previous))
        for revision in tx.revisions.by(service=service.id):
            if references_any(revision.spec.TaskTemplate, new_ids.keys()):
                tx.revisions.update(replace(revision, spec=_with_ids(revision.spec, new_ids)))
        # A reloaded task still has its previous files. Another reload deletes them, and sends no
        # signal, since no content changes.
        for task in tx.tasks.by(service=service.id):
            if task.reload is not None and is_active(task):
                tx.tasks.update(request_reload(task, task.spec, task.spec_version, tx.now_ns))


def _update_snapshot(
    snapshot: StackSnapshot, new_ids: Mapping[str, str], erased_ids: Set[str]
) -> StackSnapshot:
    contents = [replace(saved, id=new_ids.get(saved.id, saved.id)) for saved in snapshot.contents]
    return replace(
        snapshot,
        services={
            n: replace(s, spec=_with_ids(s.spec, new_ids)) for n, s in snapshot.services.items()
        },
        contents=[saved for saved in contents if saved.id not in erased_ids],
    )


def _with_ids(spec: ServiceSpec, new_ids: Mapping[str, str]) -> ServiceSpec:
    return replace(spec, TaskTemplate=replace_version_ids(spec.TaskTemplate, new_ids))
