"""The record of each volume's backups, and of each repository's upkeep."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from manager.state.objects.meta import StoredObject, derive_id

CLUSTER_STATE: Final = ""
"""The `volume` of the record of the cluster's own backups."""


def backup_record_id(name: str) -> str:
    """Return the id of a record. A volume's record may have another: see `find_backup_record`."""
    return derive_id(name)


class GoodBackup(Struct, frozen=True, kw_only=True):
    """A complete snapshot. `time_ns` is when it began to read; `repository` names a secret.

    state_digest:  for the cluster's own backup, shows whether users have changed anything since.
    set_id:        shared by the volumes `set_volumes`, which were backed up together. Both are
                   empty for a volume that was backed up alone.
    """

    time_ns: int
    snapshot_id: str
    repository: str = ""
    repository_id: str = ""
    size_bytes: int = 0
    file_count: int = 0
    entry_count: int = 0
    is_dump: bool = False
    state_digest: str = ""
    set_id: str = ""
    set_volumes: tuple[str, ...] = ()

    @property
    def is_empty(self) -> bool:
        """Whether the snapshot holds nothing. An empty file, a folder or a link is data."""
        return not (self.size_bytes or self.file_count or self.entry_count)


class BackupFailure(Struct, frozen=True, kw_only=True):
    """The most recent of `count` failures in a row. A cancelled run is not retried."""

    time_ns: int
    message: str
    count: int = 1
    is_cancelled: bool = False


class TrialRecord(Struct, frozen=True, kw_only=True):
    """The results of a volume's trial restores. A success clears all but the first four fields.

    proven_ns:        the end of the last successful trial; 0 if there was none, or if a restore
                      has since failed to load a dump.
    proven_id:        the snapshot of that trial.
    is_files_only:    that trial has run neither a service nor a query.
    inputs_digest:    identifies the load command and the database's image in that trial.
    failure:          why the snapshot `failed_snapshot_id` does not work.
    failed_inputs_digest:  as `inputs_digest`, for the last trial that has failed.
    has_failed_in_production:  a real restore of that snapshot was rolled back.
    obstacle:         why the later trials have had no verdict; the last one ran on `node_id`.
    is_inconclusive:  one of these obstacles is unlikely to pass by itself.
    """

    proven_ns: int = 0
    proven_id: str = ""
    is_files_only: bool = False
    inputs_digest: str = ""
    failure: BackupFailure | None = None
    failed_snapshot_id: str = ""
    has_failed_in_production: bool = False
    obstacle: BackupFailure | None = None
    is_inconclusive: bool = False
    node_id: str = ""
    failed_inputs_digest: str = ""


class VolumeBackup(StoredObject, frozen=True, kw_only=True):
    """The backups of a volume. The record exists once the volume is scheduled or backed up.

    schedule, zone:  the cron expression and its time zone; "" if there is no schedule.
    scheduled_ns:    since when the volume has this schedule.
    starts_at_once:  the schedule's first backup is due at `scheduled_ns`.
    failure:         None once a backup has succeeded.
    last_full:       the last backup before they shrank to a fraction, until a user accepts that.
    former_scope_id: the scope that keeps these backups, after `owner` has left it.
    is_discarded:    a user has deleted the volume, or given it up, since its last good backup.
    latest_date_ns:  the latest date of any good backup's snapshot, even by a wrong clock.
    """

    volume: str = ""
    owner: str = ""
    former_scope_id: str = ""
    schedule: str = ""
    zone: str = "UTC"
    scheduled_ns: int = 0
    last_good: GoodBackup | None = None
    failure: BackupFailure | None = None
    last_full: GoodBackup | None = None
    trial: TrialRecord | None = None
    is_discarded: bool = False
    starts_at_once: bool = False
    latest_date_ns: int = 0


class Upkeep(Struct, frozen=True, kw_only=True):
    """The state of a repository's checks, or of its prunes.

    succeeded_ns:  the end of the last successful run; 0 if there was none.
    runs:          the number of successful runs.
    failure:       None once a run has succeeded.
    """

    succeeded_ns: int = 0
    runs: int = 0
    failure: BackupFailure | None = None


class BackupRepository(StoredObject, frozen=True, kw_only=True):
    """A restic repository that the cluster has opened.

    secret:          the name of the secret that describes it; `owner` is the secret's stack.
    address_digest:  identifies the address, which may contain a password. A version of the secret
                     with another address starts a new record.
    restic_id:       a repository with another id, or none, is an error: it is not created again.
    node_id:         the node that has first reached it.
    """

    secret: str = ""
    owner: str = ""
    address_digest: str = ""
    restic_id: str = ""
    node_id: str = ""
    opened_ns: int = 0
    check: Upkeep = Upkeep()
    prune: Upkeep = Upkeep()
