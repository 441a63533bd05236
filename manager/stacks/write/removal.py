"""Remove the objects that a deploy has pruned or rolled back, and an empty stack's history."""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import partial

from manager.access.admission import changes
from manager.gateway.core.ca_labels import check_ca_references
from manager.networks.operations import delete_network
from manager.secrets.core.versions import remove_version, retire_version
from manager.secrets.operations import check_unused
from manager.services.remove import delete_service
from manager.stacks.core.first_starts import list_spared_services
from manager.stacks.core.members import list_secrets_and_configs
from manager.stacks.write.secrets_and_configs import get_kind
from manager.state.core.secret_references import list_secret_and_config_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.objects.stack import StackRevision
from manager.state.queries.secret_versions import get_original_name, is_older_version
from manager.state.queries.stacks import (
    delete_history_if_empty,
    find_latest,
    list_referring_revisions,
    list_services,
)
from skep.api.errors import Conflict, SkepError


def authorize_writes(tx: Transaction, revision: StackRevision, *, is_undo: bool = True) -> None:
    """Authorize the current savepoint's writes, as ownership may have changed since the request."""
    if revision.entitlements is not None:
        changes.admit_deploy_step(tx, revision, is_undo=is_undo)


def list_new_service_ids(tx: Transaction, revision: StackRevision) -> list[str]:
    """Return the services that a rollback removes now: not a database that is initializing."""
    spared_ids = {service.id for service in list_spared_services(tx, revision, tx.now_ns)}
    return [id_ for id_ in revision.created_ids if id_ in tx.services and id_ not in spared_ids]


def remove_new_services(tx: Transaction, revision: StackRevision) -> None:
    """Remove the services that a deploy has created."""
    _remove_services(tx, revision, list_new_service_ids(tx, revision))


def _remove_services(tx: Transaction, revision: StackRevision, object_ids: Collection[str]) -> None:
    for service in filter(None, map(tx.services.get, object_ids)):
        if not service.is_removed:
            _try_removal(tx, revision, partial(delete_service, tx, service))


def remove_objects(
    tx: Transaction, revision: StackRevision, object_ids: Collection[str]
) -> list[str]:
    """Remove the given objects and the old versions of pruned secrets and configs.

    Returns the names of the objects that could not be removed because they are in use. A removed
    secret that a revision still references is retained as an older version.
    """
    _remove_services(tx, revision, object_ids)
    in_use = [
        network.spec.Name
        for network in filter(None, map(tx.networks.get, object_ids))
        if not _try_removal(tx, revision, partial(delete_network, tx, network))
    ]
    services = list_services(tx, revision.stack)
    specs = [spec for s in services for spec in (s.spec, s.previous_spec) if spec is not None]
    referenced_ids = {
        id_ for spec in specs for id_ in list_secret_and_config_ids(spec.TaskTemplate)
    }
    for version in list_secrets_and_configs(tx, revision.stack):
        is_listed = version.id in object_ids
        if is_listed or (_is_pruned(tx, version) and version.id not in referenced_ids):
            is_removed = _try_removal(tx, revision, partial(_remove_secret_or_config, tx, version))
            in_use += [version.spec.Name] if is_listed and not is_removed else []
    return in_use


def remove_history(tx: Transaction, stack: str) -> None:
    """Delete the revisions of a stack whose deploys have left no service. Errors: Conflict."""
    latest = find_latest(tx, stack)
    if list_services(tx, stack) or (latest is not None and not latest.state.is_final):
        raise Conflict(f"stack {stack} has services, or a deploy in progress")
    delete_history_if_empty(tx, stack)


def _is_pruned(tx: Transaction, version: Secret | Config) -> bool:
    """Return whether the secret or config was pruned, so that it has no current version."""
    return tx.rows(get_kind(version).table).find(name=get_original_name(version)) is None


def _try_removal(tx: Transaction, revision: StackRevision, remove: Callable[[], None]) -> bool:
    try:
        with tx.savepoint():
            remove()
            authorize_writes(tx, revision)
    except SkepError:
        return False
    return True


def _remove_secret_or_config(tx: Transaction, version: Secret | Config) -> None:
    kind = get_kind(version)
    check_unused(tx, kind, version)
    if not list_referring_revisions(tx, {version.id}):
        remove_version(tx, kind.table, version)
    elif not is_older_version(version):
        retire_version(tx, kind.table, version)
    check_ca_references(tx, version.spec.Name)
