"""Register moves, backups and restores of volumes, and backups of the cluster."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import Final

from manager.data.backups import routes as backups
from manager.data.backups.loop import BackupLoop
from manager.data.cluster import routes as cluster
from manager.data.cluster.driver import ClusterBackupDriver
from manager.data.cluster.loop import ClusterBackupLoop
from manager.data.drivers import create_drivers
from manager.data.listing import routes as listing
from manager.data.moves import routes as moves
from manager.data.operations import routes as operations
from manager.data.operations.loop import OperationLoop
from manager.data.restores import routes as restores
from manager.data.snapshots import routes as snapshots
from manager.data.standby.loop import StandbyLoop
from manager.data.standby.passes import StandbyEnv
from manager.data.trials import routes as trials
from manager.data.trials.loop import run_trial_schedules
from manager.feature import FeatureEnv, ManagerFeature
from manager.images.tracker import ImageTracker
from manager.loops.term import Term
from manager.state.backup_codec import BackupCodec
from skep.api.types.data.volume_operations import VolumeOperationKind


@dataclass(frozen=True, kw_only=True)
class BackupCodecEnv(FeatureEnv):
    """The environment with the codec of the cluster's backups."""

    backups: BackupCodec


def _start_term(term: Term, env: BackupCodecEnv) -> None:
    store, clock = term.store, term.clock
    cluster_backups = ClusterBackupDriver(env.backups, term.get(ImageTracker))
    drivers = {**create_drivers(), VolumeOperationKind.CLUSTER_BACKUP: cluster_backups}
    loop = term.add(OperationLoop(store, clock, env.open_stream, drivers))
    term.add_loop("volume operations", loop.run)
    term.add_loop("standby copies", StandbyLoop(StandbyEnv(store, clock, env.open_stream)).run)
    term.add_loop("backup schedules", BackupLoop(store, clock).run)
    term.add_loop("trial schedules", partial(run_trial_schedules, store, clock))
    term.add_loop("cluster backups", ClusterBackupLoop(store, clock).run)


FEATURE: Final = ManagerFeature(
    routers=(
        backups.router,
        cluster.router,
        moves.router,
        operations.router,
        restores.router,
        trials.router,
        listing.router,
        snapshots.router,
    ),
    start_term=_start_term,
)
