"""Name the volumes whose backups a deploy or a rollback ends."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

from manager.services.core.backup_settings import BackupSettings, list_backup_settings
from manager.state.core.transaction import Transaction
from manager.state.queries.volume_ids import VolumeID, is_same_volume
from skep.api.labels.table.backups import BACKUP_ON_DEPLOY, BACKUP_SCHEDULE
from skep.api.types.hazards import Hazard, HazardKind


def iter_backup_hazards(
    tx: Transaction,
    before: Mapping[VolumeID, BackupSettings],
    removed_names: Iterable[str] = (),
    blocking_volumes: Collection[str] = (),
) -> Iterator[Hazard]:
    """Yield a hazard for each volume that loses its schedule, or else its backups before deploys.

    before:         the result of `list_backup_settings` before the services were written.
    removed_names:  the services that are still stored, but will be removed.
    blocking_volumes:  the volumes for which a lost schedule blocks.
    """
    after = list_backup_settings(tx, dict.fromkeys(removed_names)) if before else {}
    for (volume, owner), old in sorted(before.items()):
        same = (
            s
            for s in after.values()
            if s.volume == volume and is_same_volume(tx, volume, owner, s.owner)
        )
        new = after.get(old.volume_id) or next(same, BackupSettings(volume=volume))
        if old.schedule is not None and new.schedule is None:
            message, label = "its scheduled backups end", BACKUP_SCHEDULE.name
        elif old.is_on_deploy and not new.is_on_deploy:
            message, label = "its backups before deploys end", BACKUP_ON_DEPLOY.name
        else:
            continue
        hazard = Hazard(
            Kind=HazardKind.DATA.value,
            Object=f"volume {volume}",
            Message=message,
            Remedy=f"if that is not intended, deploy with {label} and its other backup labels",
        )
        # Users switch the backup before deploys off to get past one that fails.
        is_blocking = label == BACKUP_SCHEDULE.name and volume in blocking_volumes
        yield hazard.as_blocking(label) if is_blocking else hazard
