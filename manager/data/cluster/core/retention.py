"""Choose the snapshots of the cluster that expire, and those of images that a backup can reuse."""

from __future__ import annotations

from collections.abc import Sequence

from manager.data.backups.core.retention import is_in_future, select_expired
from manager.state.objects.cluster import Downtime
from skep.api.labels.table.backups import Retention
from skep.api.types.data.cluster_backups import SHORT_ID_LENGTH, ClusterSnapshot
from skep.api.types.data.volume_steps import Snapshot


def select_own(snapshots: Sequence[ClusterSnapshot], writer_id: str) -> list[ClusterSnapshot]:
    """Return a cluster's own snapshots. Another cluster may delete its snapshots at any time."""
    return [s for s in snapshots if writer_id and s.Origin.WriterID == writer_id]


def find_last_order(snapshots: Sequence[ClusterSnapshot], cluster_id: str) -> int:
    """Return the greatest `order` of a cluster's states, including its original's; 0 if none."""
    states = (s for s in snapshots if s.IsState and s.Origin.ClusterID == cluster_id)
    return max((state.order for state in states), default=0)


def map_reusable_images(snapshots: Sequence[ClusterSnapshot]) -> dict[str, str]:
    """Return the short ids of images, by key. One that no state names may have ended early."""
    present = {s.ID[:SHORT_ID_LENGTH] for s in snapshots if not s.IsState}
    return {key: id_ for s in snapshots for key, id_ in s.Images.items() if id_ in present}


def list_expired_ids(
    snapshots: Sequence[ClusterSnapshot],
    retention: Retention,
    zone: str,
    last_good_id: str = "",
    *,
    now_ns: int,
    downtimes: Sequence[Downtime] = (),
) -> list[str]:
    """Return the states that no rule keeps, and then the images that no kept state names.

    The rules count only complete states. An incomplete one stays while it is the newest.
    snapshots:  oldest first.
    """
    if retention.keeps_all:
        return []
    states = sorted((s for s in snapshots if s.IsState), key=lambda state: state.order)
    complete = [
        Snapshot(ID=state.ID, Time=state.Origin.Time, Volume="", SizeBytes=1)
        for state in states
        if state.IsComplete
    ]
    complete = [state for state in complete if not is_in_future(state, now_ns)]
    expired_ids = {snapshot.ID for snapshot in select_expired(complete, retention, zone, downtimes)}
    expired_ids |= {state.ID for state in states[:-1] if not state.IsComplete}
    # The last backup does not have the latest date if the clock was set back.
    expired_ids -= {*[state.ID for state in states if state.IsComplete][-1:]}
    expired_ids -= {state.ID for state in states if state.ID[:SHORT_ID_LENGTH] == last_good_id}
    used = {id_ for state in states if state.ID not in expired_ids for id_ in state.Images.values()}
    unused = [s.ID for s in snapshots if not s.IsState and s.ID[:SHORT_ID_LENGTH] not in used]
    return [*(state.ID for state in states if state.ID in expired_ids), *unused]
