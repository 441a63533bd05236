"""Preserve a service's current secrets across a rollback. Configs, like code, are rolled back.

This applies to the services of stacks that use the 0.4.0 defaults. Other services revert to the
secret versions in their earlier spec, as in Docker, and get a warning.
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from manager.orchestrator.core.database_passwords import changes_client_password
from manager.orchestrator.core.kept_variables import (
    list_differing_variables,
    with_current_variables,
)
from manager.orchestrator.core.updater import has_unfinished_update
from manager.state.core.query import View
from manager.state.core.secret_references import replace_version_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.secret_versions import get_original_name
from manager.state.queries.stacks import find_latest, keeps_old_behavior
from skep.api.behavior_changes.v0_4 import KEPT_SECRETS
from skep.api.behavior_changes.v0_6 import SHARED_PASSWORDS
from skep.api.labels.tasks import has_same_tasks
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.secrets import SecretReference
from skep.api.types.services import ServiceSpec


def keeps_secrets(view: View | Transaction, service: Service) -> bool:
    """Return whether a service's rollbacks keep its current secrets by default."""
    latest = find_latest(view, service.spec.Labels.get(NAMESPACE_LABEL, ""))
    return latest is not None and latest.defaults.includes(KEPT_SECRETS)


def with_current_secrets(
    view: View | Transaction, service: Service, target: ServiceSpec
) -> ServiceSpec:
    """Return the earlier spec `target` with the secret versions that the service currently uses.

    A secret that the service no longer uses gets its latest version. Versions introduced by an
    unfinished update are rolled back, since they may have caused the update to fail.
    """
    current_ids = _index_secret_ids(view, service.spec)
    if has_unfinished_update(service):
        current_ids |= {
            name: version_id
            for name, version_id in _index_secret_ids(view, service.previous_spec).items()
            if name in current_ids
        }
    new_ids = {}
    for name, old_id in _index_secret_ids(view, target).items():
        current = view.secrets.find(name=name)
        new_ids[old_id] = current_ids.get(name, old_id if current is None else current.id)
    return _with_secret_ids(target, new_ids)


def find_rollback_spec(
    view: View | Transaction, service: Service, *, is_manual: bool = False
) -> ServiceSpec:
    """Return the spec that undoes a service's last update.

    If that update only rotated secrets, the secrets are rolled back too. But a user's rollback of
    one service keeps a database's password, which the database and its clients must share.
    is_manual:  a user has asked for it; the rollback of a failed update restores all variables.
    """
    previous = service.previous_spec
    assert previous is not None
    if not keeps_secrets(view, service):
        return previous
    kept = with_current_secrets(view, service, previous)
    if is_manual:
        kept = with_current_variables(view, service, kept)
        is_shared = changes_client_password(view, service, kept.TaskTemplate, previous.TaskTemplate)
        if is_shared and not keeps_old_behavior(view, service.spec, SHARED_PASSWORDS):
            return kept
    return previous if has_same_tasks(kept, service.spec) else kept


def with_canary_secrets(
    view: View | Transaction, canary: ServiceSpec, stable: ServiceSpec
) -> ServiceSpec:
    """Return a rollout's stable spec with the canary's secret versions, if nothing else differs."""
    current_ids = _index_secret_ids(view, canary)
    old_ids = _index_secret_ids(view, stable)
    rotated = _with_secret_ids(
        stable, {id_: current_ids.get(name, id_) for name, id_ in old_ids.items()}
    )
    return rotated if has_same_tasks(rotated, canary) else stable


def describe_kept_secrets(
    view: View | Transaction, earlier: ServiceSpec, restored: ServiceSpec
) -> list[str]:
    """Return a warning for each credential that a rollback to `earlier` has not restored."""
    kept = _index_secret_ids(view, restored)
    variables = [
        f"variable {name} keeps its present credential: `skep service rollback --to REVISION "
        "--restore-secrets` returns to a revision's value"
        for name in list_differing_variables(earlier, restored)
    ]
    return variables + [
        f"secret {name} was not rolled back: the service keeps the value of the later rotation. "
        "`skep service rollback --to REVISION --restore-secrets` returns to a revision's value"
        for name, version_id in _index_secret_ids(view, earlier).items()
        if kept.get(name, version_id) != version_id
    ]


def list_secret_references(spec: ServiceSpec | None) -> list[SecretReference]:
    """Return a service's references to secrets."""
    container = None if spec is None else spec.TaskTemplate.ContainerSpec
    return [] if container is None else container.Secrets


def _index_secret_ids(view: View | Transaction, spec: ServiceSpec | None) -> dict[str, str]:
    """Return a spec's secret ids by name, skipping references pinned to an older version."""
    return {
        reference.SecretName: reference.SecretID
        for reference in list_secret_references(spec)
        if (version := view.secrets.get(reference.SecretID)) is None
        or get_original_name(version) == reference.SecretName
    }


def _with_secret_ids(spec: ServiceSpec, new_ids: Mapping[str, str]) -> ServiceSpec:
    changed = {old_id: new_id for old_id, new_id in new_ids.items() if old_id != new_id}
    if not changed:
        return spec
    return replace(spec, TaskTemplate=replace_version_ids(spec.TaskTemplate, changed))
