"""Resolve a volume or a secret's name to a repository, and check who may use it."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from manager.access.admission.core.backups import list_folder_requirements
from manager.gateway.core.ca_labels import get_swarm_labels
from manager.orchestrator.claims.core.consumers import State
from manager.services.core.backup_settings import (
    BackupSettings,
    explain_foreign_repository,
)
from manager.state.objects.backup import BackupRepository
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import NO_DATA_REASON, Secret
from manager.state.queries.repositories import compute_address_digest, find_repository_record
from manager.state.queries.scopes import find_scope
from manager.state.queries.secret_versions import find_secret
from manager.state.queries.volume_ids import find_backup_record
from skep.api.access.rights import Requirement, Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.backup_repository import RepositoryKind, parse_location, parse_repository
from skep.api.errors import InvalidArgument, NotFound, PermissionDenied
from skep.api.labels.table.backups import BACKUP_REPOSITORY
from skep.api.types.auth.access import Entitlement
from skep.api.types.data.volume_steps import RepositoryAccess
from skep.api.types.deploys.stacks import NAMESPACE_LABEL


class Repository(Struct, frozen=True, kw_only=True):
    """A repository, as the current version of its secret describes it.

    secret, owner:  the secret's full name, and its stack.
    access:         for steps; it has the repository's id once the cluster knows it.
    cluster_key:    encrypts the cluster's state, and must not go to a worker.
    record:         None until the cluster has opened the repository at this address.
    """

    secret: str
    owner: str
    access: RepositoryAccess
    cluster_key: str
    address_digest: str
    record: BackupRepository | None

    def __repr__(self) -> str:
        return f"Repository(secret={self.secret!r})"

    @property
    def is_folder(self) -> bool:
        """Whether the repository is a folder, which not every node may have."""
        return parse_location(self.access.Address).kind is RepositoryKind.FOLDER


def load_repository(state: State, name: str) -> Repository:
    """Return the repository in the secret with this full name, without any check of scopes.

    Errors:  NotFound, InvalidArgument.
    """
    state = state.unfiltered
    secret = _require_secret(state, name)
    name = secret.spec.Name
    if not secret.spec.Data:
        raise InvalidArgument(f"secret {name} cannot be a repository: it {NO_DATA_REASON}")
    try:
        access, cluster_key = parse_repository(secret.spec.Data)
    except InvalidArgument as error:
        raise InvalidArgument(f"secret {name} is not a valid repository: {error.message}") from None
    record = find_repository_record(state, name, access.Address)
    _check_synced_folder(state, secret, access)
    return Repository(
        secret=name,
        owner=get_owner(secret),
        access=replace(access, ID=record.restic_id) if record else access,
        cluster_key=cluster_key,
        address_digest=compute_address_digest(access.Address),
        record=record,
    )


def get_swarm_repository_name(state: State) -> str:
    """Return the name of the secret of the swarm's repository; "" if it has none."""
    name = BACKUP_REPOSITORY.read(get_swarm_labels(state))
    secret = find_secret(state, {}, name) if name else None
    return name if secret is None else secret.spec.Name


def find_settings_repository(state: State, settings: BackupSettings) -> Repository:
    """Return the repository that a volume's labels or the swarm name, within the owner's scope.

    A volume without labels, as of a removed stack, keeps the repository of its last backup.
    Errors:  NotFound, InvalidArgument, PermissionDenied.
    """
    state, name, owner = state.unfiltered, settings.repository, settings.owner
    record = find_backup_record(state, settings.volume, owner)
    if not settings.service_name and record and record.last_good:
        last_name = record.last_good.repository
        if owner in ("", record.owner) and find_secret(state, {}, last_name):
            name, owner = last_name, record.owner
    if not name:
        raise InvalidArgument(
            f"the volume {settings.volume} has no repository: add the label {BACKUP_REPOSITORY}, "
            f"or set the swarm's with `skep cluster label {BACKUP_REPOSITORY}=SECRET`"
        )
    _check_scope(state, owner, _require_secret(state, name))
    return load_repository(state, name)


def find_named_repository(
    state: State, rights: Rights | Unrestricted, name: str, stack: str = ""
) -> Repository:
    """Return the repository that a user names for a volume of `stack`; for "", the swarm's.

    The swarm's repository is open to all users: the caller must filter its snapshots by owner.
    Another one needs the rights that the label needs.
    Errors:  NotFound, InvalidArgument, PermissionDenied.
    """
    state = state.unfiltered
    if not (name := name or get_swarm_repository_name(state)):
        raise InvalidArgument(
            "the swarm has no repository: name a secret, or set one with `skep cluster label "
            f"{BACKUP_REPOSITORY}=SECRET`"
        )
    secret = _require_secret(state, name, stack)
    name = secret.spec.Name
    if rights is UNRESTRICTED or name == get_swarm_repository_name(state):
        return load_repository(state, name)
    stack = stack or get_owner(secret)
    rights.require("use", "secret", stack, name)
    _check_scope(state, stack, secret)
    repository, field = load_repository(state, name), f"the repository {name}"
    folder = list_folder_requirements(repository.access.Address, rights.get_scope(stack), field)
    rights.require_entitlements(stack, [Requirement(field, Entitlement.DAEMON_REQUESTS), *folder])
    return repository


def _require_secret(state: State, name: str, stack: str = "") -> Secret:
    secret = find_secret(state, {NAMESPACE_LABEL: stack}, name)
    if secret is None:
        raise NotFound(f"the repository's secret {name[:100]} does not exist: create it")
    return secret


def _check_scope(state: State, stack: str, secret: Secret) -> None:
    if reason := explain_foreign_repository(state, stack, secret.spec.Name):
        raise PermissionDenied(reason)


def _check_synced_folder(state: State, secret: Secret, access: RepositoryAccess) -> None:
    """Confine a folder that comes from Vault, where a change passes no admission."""
    scope = find_scope(state, secret)
    if scope and secret.spec.Driver and list_folder_requirements(access.Address, scope, ""):
        raise PermissionDenied(
            f"secret {secret.spec.Name} comes from a driver, and names a folder on the node: add "
            f"{access.Address} to 'host-paths' of the scope {scope.Name}"
        )
