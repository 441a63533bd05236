"""Build the target of any rollback: an earlier state, with all that its row of the table keeps."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection, Mapping
from functools import partial

from msgspec import Struct
from msgspec.structs import replace

from manager.orchestrator.core.kept_secrets import with_current_secrets
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.core.updater import has_unfinished_update
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.hotfix import list_written_services
from manager.stacks.core.remarks import Remark
from manager.stacks.credentials.baseline import find_rotations, with_deployed_secrets
from manager.stacks.credentials.secrets import keep_credentials, list_guard_ids
from manager.stacks.credentials.unfinished import choose_credentials
from manager.stacks.credentials.variables import keep_variables
from manager.stacks.rollback.table import (
    KeptCredentials,
    RollbackCause,
    RollbackPolicy,
    get_rollback_policy,
)
from manager.stacks.rollback.versions import keep_versions
from manager.stacks.write.removal import list_new_service_ids
from manager.state.core.secret_references import list_secret_and_config_ids, replace_version_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision, StackSnapshot
from manager.state.queries.secret_versions import find_newest_versions
from manager.state.queries.stacks import list_services
from manager.state.queries.targets import is_target
from skep.api.labels.guards import copy_guard, describe_kept_guards, keep_guards
from skep.api.labels.http_options import list_guards
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.types.services import ServiceSpec


class Target(Struct, frozen=True):
    """The state that a rollback writes.

    release:   the undone revision. A deploy that supersedes the rollback inherits its baseline.
    snapshot:  that baseline's written services, with the guards and rotations that stay.
    notes:     tell the user of the guards that stay or return, and of the databases that stay.
    credential_notes:  tell the user which credentials stay.
    kept_ids:  the secrets and configs that guards name.
    """

    release: StackRevision
    snapshot: StackSnapshot
    notes: list[Remark]
    credential_notes: list[str]
    kept_ids: set[str]


def build_target(changeset: Changeset, release: StackRevision, cause: RollbackCause) -> Target:
    """Return the target for undoing the services that a release has written."""
    tx, policy = changeset.tx, get_rollback_policy(cause, changeset.rules)
    release, credential_notes = _keep_credentials(changeset, release, policy.credentials)
    release = _keep_later_settings(tx, release, policy)
    release, version_notes = keep_versions(tx, release)
    guarded, notes, kept_ids = release, list[Remark](), set[str]()
    if policy.keeps_guards:
        kept_ids = list_guard_ids(tx, without_ids=list_new_service_ids(tx, release))
        guarded, notes = _keep_guards(changeset, release, kept_ids)
    names = list_written_services(release)
    written = {name: saved for name, saved in guarded.baseline.services.items() if name in names}
    snapshot = replace(guarded.baseline, services=written)
    if policy.credentials is not KeptCredentials.UNLESS_FAILED:  # its writes look the versions up
        snapshot = _keep_rotations(tx, release, snapshot)
    return Target(release, snapshot, [*version_notes, *notes], credential_notes, kept_ids)


def _keep_credentials(
    changeset: Changeset, release: StackRevision, kept: KeptCredentials
) -> tuple[StackRevision, list[str]]:
    tx = changeset.tx
    match kept:
        case KeptCredentials.PROVEN:
            return choose_credentials(tx, release)
        case KeptCredentials.UNLESS_FAILED:
            baseline = keep_variables(changeset, keep_credentials(changeset, release.baseline))
            return replace(release, baseline=baseline), []
        case KeptCredentials.ALL:  # the deploy has succeeded, so the former values may be revoked
            release = with_deployed_secrets(tx, release)
            quiet = dataclasses.replace(changeset, restores_secrets=False, remarks=[])
            release = replace(release, baseline=keep_credentials(quiet, release.baseline))
            return _change_specs(tx, release, partial(_with_secrets_in_use, tx)), []


def _with_secrets_in_use(
    tx: Transaction, old: ServiceSpec, deployed: ServiceSpec | None, service: Service
) -> ServiceSpec:
    """Return `old` with the service's versions, since it may have taken a rotation back."""
    is_settled = deployed is not None and not has_unfinished_update(service)
    return with_current_secrets(tx, service, old) if is_settled else old


def _keep_later_settings(
    tx: Transaction, release: StackRevision, policy: RollbackPolicy
) -> StackRevision:
    def merge(old: ServiceSpec, deployed: ServiceSpec | None, service: Service) -> ServiceSpec:
        if policy.keeps_counts:
            old = replace(old, Mode=_choose_count(old, deployed, service.spec).Mode)
        if deployed and policy.keeps_labels:
            old = replace(
                old, Labels=_merge_labels(old.Labels, deployed.Labels, service.spec.Labels)
            )
        return old

    return _change_specs(tx, release, merge)


def _choose_count(
    old: ServiceSpec, deployed: ServiceSpec | None, present: ServiceSpec
) -> ServiceSpec:
    """Return the spec whose count applies. If it is unknown who has scaled, the larger one does."""
    if deployed is None:
        return max(old, present, key=get_replicas)
    return old if present.Mode == deployed.Mode else present


def _merge_labels(
    old: dict[str, str], deployed: Mapping[str, str], present: Mapping[str, str]
) -> dict[str, str]:
    """Return `old` with the labels that users have changed since the deploy.

    The guards of `old` stay, even if a user has removed them from the failed release.
    """
    changed = {key for key in {*deployed, *present} if deployed.get(key) != present.get(key)}
    labels = {key: text for key, text in old.items() if key not in changed}
    labels |= {key: text for key, text in present.items() if key in changed}
    for guard in list_guards(old):
        if guard not in list_guards(labels):
            labels = copy_guard(guard, old, labels)
            labels.setdefault(HTTP_TARGET_PORT.name, old.get(HTTP_TARGET_PORT.name, ""))
    return labels


def _keep_guards(
    changeset: Changeset, release: StackRevision, secret_ids: Collection[str]
) -> tuple[StackRevision, list[Remark]]:
    """Keep each guard, and its passwords: an earlier file could admit a user who was removed.

    A service whose earlier spec would bypass a guard is refused, and stays as it is.
    """
    tx, written = changeset.tx, list_written_services(release)
    kept = with_deployed_secrets(tx, release, secret_ids)
    notes = [
        Remark.warning(
            f"secret {tx.secrets.require(new.id).spec.Name}", "it keeps its present passwords"
        )
        for old, new in zip(release.baseline.contents, kept.baseline.contents, strict=True)
        if old.id != new.id
    ]
    services = {}
    for name, saved in kept.baseline.services.items():
        if name not in written or (service := tx.services.find(name=name)) is None:
            services[name] = saved
            continue
        with changeset.attempt("service", name):
            guarded = keep_guards(service.spec, saved.spec)
            services[name] = replace(saved, spec=guarded)
            texts = describe_kept_guards(service.spec.Labels, saved.spec.Labels, guarded.Labels)
            notes += [Remark.warning(f"service {name}", text) for text in texts]
    return replace(kept, baseline=replace(kept.baseline, services=services)), notes


def _keep_rotations(
    tx: Transaction, release: StackRevision, snapshot: StackSnapshot
) -> StackSnapshot:
    """Keep the rotations since the deploy began.

    If a service has gone back from a version, only services whose tasks serve with it keep it.
    """
    rotated, services = find_rotations(tx, snapshot, release.meta.created_ns), {}
    templates = (service.spec.TaskTemplate for service in list_services(tx, release.stack))
    undone_ids = {new.id for spec in templates for new in find_newest_versions(tx, spec).values()}
    for name, saved in snapshot.services.items():
        present, new_ids = tx.services.find(name=name), rotated
        if present is not None and undone_ids:
            served = _map_served_versions(tx, present)
            new_ids = {
                old: served.get(new, old) if new in undone_ids else new
                for old, new in rotated.items()
            }
        template = replace_version_ids(saved.spec.TaskTemplate, new_ids)
        services[name] = replace(saved, spec=replace(saved.spec, TaskTemplate=template))
    return replace(snapshot, services=services)


def _map_served_versions(tx: Transaction, service: Service) -> dict[str, str]:
    """Map the newest versions of secrets and configs to those of the oldest serving task.

    Without such a task, only the older versions of the spec count, since it may have a failed one.
    """
    serving = filter(is_target, tx.tasks.by(service=service.id))
    oldest = min(serving, key=lambda task: task.running_ns, default=None)
    template = service.spec.TaskTemplate if oldest is None else oldest.spec
    newest = find_newest_versions(tx, template)
    ids = [*newest] if oldest is None else list_secret_and_config_ids(template)
    return {newest[id_].id if id_ in newest else id_: id_ for id_ in ids}


def _change_specs(
    tx: Transaction,
    release: StackRevision,
    change: Callable[[ServiceSpec, ServiceSpec | None, Service], ServiceSpec],
) -> StackRevision:
    """Change the baseline of each written service, given its old, deployed and present state.

    There is no deployed spec if only a superseded deploy has written the service.
    """
    services, written = {**release.baseline.services}, list_written_services(release)
    own_names = written if release.watch else [watched.name for watched in release.watched]
    for name, saved in release.baseline.services.items():
        if name in written and (service := tx.services.find(name=name)):
            deployed = release.snapshot.services.get(name) if name in own_names else None
            spec = change(saved.spec, deployed.spec if deployed else None, service)
            services[name] = replace(saved, spec=spec)
    return replace(release, baseline=replace(release.baseline, services=services))
