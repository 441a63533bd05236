"""Delete the cluster's expired snapshots, as the first part of a repository's prune."""

from __future__ import annotations

from typing import Final

from manager.data.cluster.core.retention import list_expired_ids, select_own
from manager.data.cluster.core.start import find_record
from manager.data.operations.driver import OperationRun
from manager.data.repositories.core.access import Repository
from manager.data.repositories.core.records import get_writer_id
from manager.services.core.backup_settings import find_backup_settings
from manager.state.objects.backup import CLUSTER_STATE
from manager.state.queries.downtimes import list_downtimes
from skep.api.types.data.cluster_backups import ClusterSnapshot
from skep.api.types.data.volume_steps import ForgetClusterSnapshots, ListClusterSnapshots, StepDone

_MAX_IDS_PER_STEP: Final = 5000


async def forget_expired(run: OperationRun, repository: Repository, node_id: str) -> None:
    """Apply the swarm's retention. Errors: StepFailed, Unavailable."""
    view, access = run.view(), repository.access
    if not repository.cluster_key:
        return
    snapshots = await run.step(
        node_id, ListClusterSnapshots(Repository=access), list[ClusterSnapshot]
    )
    own = select_own(snapshots, get_writer_id(view))
    settings, record = find_backup_settings(view, CLUSTER_STATE, ""), find_record(view)
    last_good_id = record.last_good.snapshot_id if record and record.last_good else ""
    ids = list_expired_ids(
        own,
        settings.retention,
        settings.zone,
        last_good_id,
        now_ns=run.store.now_ns(),
        downtimes=list_downtimes(view),
    )
    for start in range(0, len(ids), _MAX_IDS_PER_STEP):
        step = ForgetClusterSnapshots(Repository=access, IDs=ids[start:][:_MAX_IDS_PER_STEP])
        await run.step(node_id, step, StepDone)
    if ids:
        await run.add_note(f"deleted {len(ids)} of the cluster's own {len(own)} snapshots")
