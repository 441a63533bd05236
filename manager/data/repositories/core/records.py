"""Remember a repository's id, and forget it together with the backups that it held."""

from __future__ import annotations

from msgspec.structs import replace

from manager.data.repositories.core.access import Repository
from manager.orchestrator.claims.core.consumers import State
from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.objects.backup import BackupRepository, VolumeBackup, backup_record_id
from manager.state.refs import get_cluster


def get_writer_id(state: State) -> str:
    """Return the mark of this cluster's snapshots. It is set when a repository is first opened."""
    return get_cluster(state.clusters).backup_writer_id


def ensure_writer_id(tx: Transaction, new_id: str) -> None:
    """Give a new or restored cluster its mark."""
    cluster = get_cluster(tx.clusters)
    if not cluster.backup_writer_id:
        tx.clusters.update(replace(cluster, backup_writer_id=new_id))


def forget_writer_id(tx: Transaction) -> None:
    """Keep a restored cluster from deleting the snapshots of its original, which may still run."""
    cluster = get_cluster(tx.clusters)
    if cluster.backup_writer_id:
        tx.clusters.update(replace(cluster, backup_writer_id=""))


def remember_repository(
    tx: Transaction, repository: Repository, restic_id: str, node_id: str
) -> None:
    """Store the id of a repository that a node has opened, unless it is known already."""
    old = tx.backup_repositories.get(backup_record_id(repository.secret))
    if old is not None and old.address_digest == repository.address_digest:
        return
    if old is not None and old.restic_id == restic_id:  # the same repository at a new address
        tx.backup_repositories.update(
            replace(old, address_digest=repository.address_digest, node_id=node_id)
        )
        return
    record = BackupRepository(
        id=backup_record_id(repository.secret),
        secret=repository.secret,
        owner=repository.owner,
        address_digest=repository.address_digest,
        restic_id=restic_id,
        node_id=node_id,
        opened_ns=tx.now_ns,
    )
    _forget_backups(tx, repository.secret, restic_id)
    if old is None:
        tx.backup_repositories.create(record)
    else:
        tx.backup_repositories.update(replace(record, meta=old.meta))


def forget_repository(tx: Transaction, secret: str) -> list[str]:
    """Let the next backup create a repository again; return the volumes that lose their backup."""
    if backup_record_id(secret) in tx.backup_repositories:
        tx.backup_repositories.remove(backup_record_id(secret))
    return _forget_backups(tx, secret)


def _forget_backups(tx: Transaction, secret: str, kept_restic_id: str = "") -> list[str]:
    """Drop the last good backups in a repository, which makes scheduled backups due at once."""
    records = [
        record
        for record in tx.volume_backups
        if (backup := record.last_good)
        and backup.repository == secret
        and not (kept_restic_id and backup.repository_id in ("", kept_restic_id))
    ]
    may_start_at_once = tx.schema >= FIELDS[VolumeBackup]["starts_at_once"]
    for record in records:
        emptied = replace(record, last_good=None, failure=None, last_full=None, trial=None)
        if record.schedule and may_start_at_once:
            emptied = replace(emptied, starts_at_once=True, scheduled_ns=tx.now_ns)
        tx.volume_backups.update(emptied)
    return sorted(record.volume for record in records)
