"""The driver of each kind of volume operation."""

from __future__ import annotations

from collections.abc import Mapping

from manager.data.backups.driver import BackupDriver
from manager.data.backups.upkeep import CheckDriver, PruneDriver
from manager.data.cluster.expiry import forget_expired
from manager.data.major_upgrades.driver import MajorUpgradeDriver
from manager.data.moves.driver import MoveDriver
from manager.data.operations.driver import Driver
from manager.data.restores.driver import RestoreDriver
from manager.data.stack_copies.driver import DataCopyDriver
from manager.data.trials.driver import TrialDriver
from manager.state.objects.volume_operation import UPGRADE
from skep.api.types.data.volume_operations import VolumeOperationKind


def create_drivers() -> Mapping[str, Driver]:
    """Return the drivers for one term, except `ClusterBackupDriver`, which needs other services."""
    return {
        VolumeOperationKind.MOVE: MoveDriver(),
        VolumeOperationKind.BACKUP: BackupDriver(),
        VolumeOperationKind.PRUNE: PruneDriver(forget_expired),
        VolumeOperationKind.CHECK: CheckDriver(),
        VolumeOperationKind.RESTORE: RestoreDriver(),
        UPGRADE: MajorUpgradeDriver(),
        VolumeOperationKind.TRIAL: TrialDriver(),
        VolumeOperationKind.COPY: DataCopyDriver(),
    }
