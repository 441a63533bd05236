"""Find the record of the backup repository that a secret describes."""

from __future__ import annotations

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.backup import BackupRepository, backup_record_id
from manager.state.objects.meta import derive_id
from manager.state.objects.secret import Secret
from skep.api.backup_repository import parse_location, parse_repository
from skep.api.errors import InvalidArgument


def compute_address_digest(address: str) -> str:
    """Identify a repository's address, which may contain a password."""
    location = parse_location(address)
    return derive_id(f"{location.url}/{location.path.rstrip('/')}")


def find_repository_record(
    state: View | Transaction, secret: str, address: str
) -> BackupRepository | None:
    """Return a secret's record; None until the cluster has opened a repository at this address."""
    record = state.backup_repositories.get(backup_record_id(secret))
    return record if record and record.address_digest == compute_address_digest(address) else None


def is_opened_repository(state: View | Transaction, secret: Secret) -> bool:
    """Return whether a secret describes a repository that the cluster has opened before."""
    if backup_record_id(secret.spec.Name) not in state.backup_repositories:
        return False
    try:
        address = parse_repository(secret.spec.Data)[0].Address
    except InvalidArgument:
        return False
    return find_repository_record(state, secret.spec.Name, address) is not None
