"""The rights and entitlements that backup labels and repositories require."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.queries.secret_versions import find_secret
from skep.api.access.fields.mounts import list_bind_requirements
from skep.api.access.rights import MissingRight, Requirement, Rights
from skep.api.backup_repository import RepositoryKind, parse_location, parse_repository
from skep.api.errors import InvalidArgument
from skep.api.labels.backups import COMMAND_LABELS, list_backup_labels, list_repository_names
from skep.api.labels.registry import list_labels
from skep.api.labels.table.backups import BACKUP_REPOSITORY
from skep.api.labels.table.replication import REPLICATION
from skep.api.labels.table.services import MOVE_FLUSH
from skep.api.types.auth.access import AccessScope, Entitlement
from skep.api.types.services import ServiceSpec


def check_data_commands(rights: Rights, stack: str, spec: ServiceSpec) -> None:
    """Require the right to exec for backups, moves and role probes. Errors: PermissionDenied."""
    for labels in (spec.Labels, *list_backup_labels(spec)):
        for label in (*COMMAND_LABELS, MOVE_FLUSH, *list_labels(REPLICATION)):
            if label.is_set(labels) and not rights.allows("exec", "container", stack):
                where = f"in service {spec.Name}, which the label {label} needs"
                raise MissingRight(rights.user, "exec", "container", where)


def iter_repository_requirements(
    state: View | Transaction, spec: ServiceSpec, scope: AccessScope | None
) -> Iterator[Requirement]:
    """Yield the requirements of the repositories that a service or its volumes name."""
    field = f"the label {BACKUP_REPOSITORY}"
    for name in list_repository_names(spec):
        yield Requirement(field, Entitlement.DAEMON_REQUESTS)
        if secret := find_secret(state, spec.Labels, name):
            with suppress(InvalidArgument):  # such a secret is refused when it is written or used
                access, _ = parse_repository(secret.spec.Data)
                yield from list_folder_requirements(access.Address, scope, field)


def list_folder_requirements(
    address: str, scope: AccessScope | None, field: str
) -> list[Requirement]:
    """Return the requirements of a bind mount if a repository is a folder on the node."""
    location = parse_location(address)
    is_folder = location.kind is RepositoryKind.FOLDER
    return list_bind_requirements(location.path, scope, field) if is_folder else []
