"""Roll out the current version of a secret or config to the services that use an older one.

During a rollout of another change, both the stable and the canary revision get the version.
Throughout this module, `new_ids` maps the id of each older version to that of the current version.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from msgspec import UNSET
from msgspec.structs import replace

from manager.gateway.core.ca_labels import check_ca_references
from manager.gateway.core.certificate_admission import check_certificate_secret
from manager.gateway.core.maintenance import check_page_config
from manager.gateway.core.offline_nodes import list_password_warnings
from manager.orchestrator.core.database_passwords import changes_client_password
from manager.orchestrator.core.dirty import differs_beyond_versions
from manager.orchestrator.core.spec_versions import (
    get_secondary_version,
    replace_versions_in_rollout,
    with_new_spec,
    with_version_ids,
)
from manager.orchestrator.core.updater import has_unfinished_update, is_update_paused
from manager.rollouts.core.changes import record_service_change, skip_rollout
from manager.secrets.carry_passwords import Initiator, carry_passwords
from manager.secrets.core.expiry import describe_expired
from manager.secrets.core.label_references import check_new_version, find_label_referrers
from manager.secrets.core.password_rotation import (
    check_member_secret,
    check_password_rotation,
    check_undeclared_database,
    is_refusing_password,
    list_rotation_warnings,
)
from manager.secrets.core.usage import list_services_using
from manager.secrets.core.variables import check_variable_values
from manager.state.core.query import Rows
from manager.state.core.secret_references import list_secret_and_config_ids, references_any
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.rollout import Rollout
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.database_versions import check_not_upgrading
from manager.state.queries.repositories import is_opened_repository
from manager.state.queries.rollouts import active_rollout, stable_service
from manager.state.queries.secret_versions import get_number, list_older_versions
from manager.state.queries.specs_in_use import specs_in_use
from skep.api.access.principal import SYSTEM
from skep.api.types.deploys.contents import RotateResponse

_LEADER: Final = Initiator()


def distribute_version(
    tx: Transaction,
    current: Secret | Config,
    author: str,
    *,
    is_new: bool,
    siblings: Sequence[Secret | Config] = (),
    skips_canary: Callable[[Service], bool] = lambda _: False,
    initiator: Initiator = _LEADER,
) -> RotateResponse:
    """Validate the current version for its consumers, and update services that use an older one.

    The secrets with a copy of a database's password get a new version too.

    siblings: current versions of other secrets or configs, applied in the same service update.
    skips_canary: whether a service gets a rolling update, whatever its strategy.
    """
    rows: Rows[Any] = tx.secrets if isinstance(current, Secret) else tx.configs
    names: set[str] = set()
    if is_new and isinstance(current, Secret):
        check_new_version(tx, current)
        names = set(find_label_referrers(tx, current))
    tls_services, warnings = check_gateway_tls_use(tx, current)
    names.update(tls_services)
    versions: list[Secret | Config] = [current, *siblings]
    carried = carry_passwords(tx, versions, author, initiator, is_new=is_new)
    new_ids = {
        older.id: version.id
        for version in versions
        for older in list_older_versions(rows, version.spec.Name)
    }
    for secret in carried.versions:
        new_ids |= {v.id: secret.id for v in list_older_versions(tx.secrets, secret.spec.Name)}
    services: list[Service] = _update_services(tx, new_ids, author, skips_canary)
    warnings = warnings or describe_expired(current, tx.now_ns)
    for service in services:
        rotated = with_version_ids(service.spec, new_ids)
        warnings += list_rotation_warnings(tx, service, rotated)
        warnings += check_undeclared_database(tx, service, rotated)
    refusing = [service.spec.Name for service in services if is_refusing_password(tx, service)]
    return RotateResponse(
        ID=current.id,
        Version=get_number(rows, current),
        Services=sorted(names.union(service.spec.Name for service in services)),
        Jobs=sorted(service.spec.Name for service in services if service.job is not None),
        Unchanged=not is_new,
        Warnings=[*warnings, *carried.warnings],
        ChangedSecrets=carried.changed_names or UNSET,
        AlreadyRefusing=sorted(refusing) or UNSET,
        IsRepository=(isinstance(current, Secret) and is_opened_repository(tx, current)) or UNSET,
    )


def check_gateway_tls_use(tx: Transaction, stored: Secret | Config) -> tuple[list[str], list[str]]:
    """Reject a secret or config that would break the gateway's certificates or maintenance pages.

    Returns two lists: the names of the services that use it in this way, and any warnings.

    Errors:  InvalidArgument.
    """
    check_ca_references(tx, stored.spec.Name)
    if isinstance(stored, Config):
        return check_page_config(tx, stored), []
    names, warnings = check_certificate_secret(tx, stored)
    return names, [*warnings, *list_password_warnings(tx, stored)]


def _update_services(
    tx: Transaction,
    new_ids: Mapping[str, str],
    author: str,
    skips_canary: Callable[[Service], bool],
) -> list[Service]:
    """Update the services that use an old version; return their state before the update."""
    users = list_services_using(tx, new_ids)
    services = [service for service in users if _uses_old_version(tx, service, new_ids)]
    for service in users:
        if service not in services and skips_canary(service):
            _skip_remaining_steps(tx, service, new_ids)
    for service in services:
        for spec in specs_in_use(tx, service):
            check_variable_values(tx, with_version_ids(spec, new_ids))
        rotated = with_version_ids(service.spec, new_ids)
        check_not_upgrading(tx, service)
        check_member_secret(tx, service.spec, rotated)
        check_password_rotation(tx, service.spec, rotated)
        # A rollout's stable tasks would keep a password that their database no longer accepts.
        is_password = changes_client_password(
            tx, service, service.spec.TaskTemplate, rotated.TaskTemplate
        )
        _rotate_service(
            tx, service, new_ids, author, skips_rollout=is_password or skips_canary(service)
        )
    return services


def _skip_remaining_steps(tx: Transaction, service: Service, new_ids: Mapping[str, str]) -> None:
    """Turn the rollout that an earlier command has started for a version into a rolling update."""
    rollout = active_rollout(tx, service.id)
    if rollout and references_any(
        stable_service(tx, service, rollout).spec.TaskTemplate, {*new_ids}
    ):
        skip_rollout(tx, service, rollout)


def _uses_old_version(tx: Transaction, service: Service, new_ids: Mapping[str, str]) -> bool:
    """Return whether the service, or its rollout's stable revision, uses an old version."""
    specs = [service.spec]
    rollout = active_rollout(tx, service.id)
    if rollout is not None and _canary_differs_from_stable(tx, service, rollout):
        specs.append(stable_service(tx, service, rollout).spec)
    return any(
        id_ in new_ids for spec in specs for id_ in list_secret_and_config_ids(spec.TaskTemplate)
    )


def _canary_differs_from_stable(tx: Transaction, service: Service, rollout: Rollout) -> bool:
    return differs_beyond_versions(service.spec, stable_service(tx, service, rollout).spec)


def _rotate_service(
    tx: Transaction,
    service: Service,
    new_ids: Mapping[str, str],
    author: str,
    *,
    skips_rollout: bool,
) -> None:
    rollout = active_rollout(tx, service.id)
    if rollout is not None and _canary_differs_from_stable(tx, service, rollout):
        replace_versions_in_rollout(tx, service, rollout, new_ids)
        return
    # Do not run a job again: repeating a migration or a restore could destroy data.
    updated = replace(
        with_new_spec(service, with_version_ids(service.spec, new_ids), tx.now_ns), job=service.job
    )
    if rollout is None and author == SYSTEM.author and _has_failed_change(service):
        # Stay paused: resuming would roll the failed change out to one more batch on every sync.
        updated = _keep_rollback_target(service, updated, new_ids)
        updated = replace(updated, update_status=service.update_status)
    elif rollout is None and has_unfinished_update(service):
        updated = _keep_rollback_target(service, updated, new_ids)
    record_service_change(
        tx, service, tx.services.update(updated), author, skips_rollout=skips_rollout
    )


def _has_failed_change(service: Service) -> bool:
    """Return whether a failure has paused an update that changes more than secrets and configs."""
    previous = service.previous_spec or service.spec
    return is_update_paused(service) and differs_beyond_versions(service.spec, previous)


def _keep_rollback_target(
    original: Service, updated: Service, new_ids: Mapping[str, str]
) -> Service:
    """Make a rollback undo the unfinished update, and not the rotation that interrupted it."""
    if original.previous_spec is None:
        return updated
    previous_spec = with_version_ids(original.previous_spec, new_ids)
    previous_version = get_secondary_version(updated.spec_version)
    if previous_spec == updated.spec:  # the unfinished update is a rotation too
        previous_spec, previous_version = original.previous_spec, original.previous_spec_version
    return replace(
        updated,
        previous_spec=previous_spec,
        previous_spec_version=previous_version,
        previous_registry_auth=original.previous_registry_auth,
    )
