"""Choose the snapshot to restore."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from manager.data.restores.core.order import explain_order, sort_as_taken
from manager.data.restores.core.snapshots import SHORT_ID_LENGTH, NoSuchSnapshot, StoredSnapshot
from manager.orchestrator.claims.core.consumers import State
from manager.state.objects.access import NO_SCOPE
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.data_owners import (
    find_snapshot_scope,
    get_scope_id,
    is_left_behind,
    is_of_earlier_stack,
    is_snapshot_of,
)
from manager.state.queries.previews import get_preview_id
from manager.state.queries.volume_ids import find_backup_record, is_backup_outdated
from skep.api.behavior_changes.v0_5_data import LISTINGS_OF_OLD_NODES
from skep.api.errors import Conflict, InvalidArgument
from skep.api.types.auth.access import get_scope_name
from skep.api.types.data.restores import VolumeRestoreRequest
from skep.process.times import SECOND_NS, from_api_time


class SnapshotChoice(Struct, frozen=True):
    """The snapshot to restore, and what the user should know about the choice."""

    stored: StoredSnapshot
    warnings: list[str]


def check_not_inherited(state: State, stored: StoredSnapshot, owner: str) -> None:
    """Refuse to give a former scope's data to its stack's present scope. Errors: Conflict."""
    snapshot, scope_id = stored.snapshot, get_scope_id(state, owner)
    if (
        is_of_earlier_stack(state, snapshot)
        and snapshot.Owner == owner
        and get_preview_id(state, owner)
    ):
        raise Conflict(_explain_earlier_stack(snapshot.Volume, owner))
    is_successor = scope_id != NO_SCOPE and scope_id == get_scope_id(state, snapshot.Owner)
    if is_successor and is_left_behind(state, snapshot):
        raise Conflict(_explain_former_scope(state, snapshot.Volume, snapshot.Owner))


def _explain_earlier_stack(volume: str, stack: str) -> str:
    return (
        f"the snapshots of {volume} belong to an earlier stack named {stack}: a preview inherits "
        "no data, and leaves none to the next stack of its name"
    )


def _explain_former_scope(state: State, volume: str, stack: str) -> str:
    scope = get_scope_name(get_scope_id(state, stack))
    return (
        f"the snapshots of {volume} belong to a former scope of the stack {stack}: if the scope "
        f"{scope} may read them, run `skep volume hand-over {volume} --stack {stack} --to {scope}`"
    )


def choose_snapshot(
    state: State,
    request: VolumeRestoreRequest,
    snapshots: Sequence[StoredSnapshot],
    owner: str | None,
) -> SnapshotChoice:
    """Choose among the snapshots of a volume. `owner` is its stack; None if the volume is gone.

    Errors:  NoSuchSnapshot; InvalidArgument or Conflict if the request is ambiguous.
    """
    snapshots = sorted(
        (stored for stored in snapshots if stored.snapshot.Volume == request.Volume),
        key=lambda stored: stored.time_ns,
    )
    if request.Snapshot:
        chosen, warnings = _find_by_id(request, snapshots), list[str]()
        _select_whole(request, [chosen])
    else:
        candidates = _select_cluster(request, snapshots)
        if not request.Cluster:
            candidates = _select_scope(state, request.Volume, candidates, owner)
        by_date = _select_until(request, candidates)
        candidates = sort_as_taken(state, request, by_date)
        chosen, warnings = _choose_newest(_select_whole(request, candidates))
        warnings += explain_order(state, by_date, candidates, chosen)
        if candidates[-1].missing:
            warnings.append(f"{_describe_gap(candidates[-1])}, and was skipped")
        warnings += _compare_with_record(state, request, snapshots, chosen)
        if not request.Cluster:
            warnings += explain_newer_left_behind(state, _select_until(request, snapshots), chosen)
        newest = snapshots[-1]
        is_twin = newest.origin and newest.snapshot.ClusterID == chosen.snapshot.ClusterID
        if is_twin and not (request.At or request.Cluster):
            warnings.append(
                f"the newer snapshot {newest.short_id} of {request.Volume} was skipped, because "
                "another instance of this cluster took it (a restored copy, or the original)"
            )
    # Images declare volumes that always stay empty.
    if chosen.is_set_empty or (chosen.is_empty and not all(s.is_empty for s in snapshots)):
        warnings.append(f"the snapshot {chosen.short_id} of {request.Volume} holds no data")
    if chosen.is_in_future:
        warnings.append(
            f"the snapshot {chosen.short_id} is dated in the future: its age is unknown"
        )
    if chosen.origin:
        warnings.append(f"another cluster has taken the snapshot {chosen.short_id}")
    return SnapshotChoice(chosen, warnings)


def explain_newer_left_behind(
    state: State, snapshots: Sequence[StoredSnapshot], chosen: StoredSnapshot
) -> list[str]:
    """Return a warning if a former scope of the stack has a newer snapshot than the chosen one."""
    volume, stack = chosen.volume_id
    newer = [
        stored
        for stored in snapshots
        if stored.volume_id == chosen.volume_id and stored.time_ns > chosen.time_ns
        if not stored.origin and not is_of_earlier_stack(state, stored.snapshot)
        if not is_snapshot_of(state, stored.snapshot, stack)
    ]
    if not newer:
        return []
    newest = max(newer, key=lambda stored: stored.time_ns)
    return [
        f"the newer snapshot {newest.short_id} is skipped, since some of "
        + _explain_former_scope(state, volume, stack)
    ]


def _compare_with_record(
    state: State,
    request: VolumeRestoreRequest,
    snapshots: Sequence[StoredSnapshot],
    chosen: StoredSnapshot,
) -> list[str]:
    """Warn if the last good backup would have been chosen, but is not listed. Errors: Conflict."""
    record = find_backup_record(state, request.Volume, chosen.snapshot.Owner)
    good = record.last_good if record else None
    is_doubtful = chosen.old_node and not is_change_disabled(state, LISTINGS_OF_OLD_NODES)
    if is_doubtful and not (good and good.snapshot_id == chosen.snapshot.ID):
        raise Conflict(
            f"{chosen.old_node} runs a release before 0.5.0, whose list of snapshots may be "
            f"incomplete: upgrade it, or use `skep volume restore {request.Volume} --snapshot "
            f"{chosen.short_id}`"
        )
    if (
        good is None
        or request.Cluster
        or good.repository != chosen.repository
        or good.time_ns < chosen.time_ns
        or (request.At and from_api_time(request.At) < good.time_ns - good.time_ns % SECOND_NS)
        or (record is not None and is_backup_outdated(state, record))
        or any(good.snapshot_id == stored.snapshot.ID for stored in snapshots)
    ):
        return []
    return [
        f"the last good backup of {request.Volume}, {good.snapshot_id[:SHORT_ID_LENGTH]}, is "
        f"missing from the repository {chosen.repository}: the snapshot {chosen.short_id} is older"
    ]


def _find_by_id(
    request: VolumeRestoreRequest, snapshots: Sequence[StoredSnapshot]
) -> StoredSnapshot:
    matches = {s.snapshot.ID: s for s in snapshots if s.snapshot.ID.startswith(request.Snapshot)}
    if not matches:
        raise NoSuchSnapshot(
            f"the volume {request.Volume} has no snapshot {request.Snapshot}: "
            f"see `skep volume backups {request.Volume}`"
        )
    if len(matches) > 1:
        raise InvalidArgument(
            f"the ids of {len(matches)} snapshots begin with {request.Snapshot}: give more digits"
        )
    return matches.popitem()[1]


def _select_cluster(
    request: VolumeRestoreRequest, snapshots: Sequence[StoredSnapshot]
) -> list[StoredSnapshot]:
    if not snapshots:
        raise NoSuchSnapshot(f"the volume {request.Volume} has no backup")
    prefix = request.Cluster
    matches = [s for s in snapshots if (s.origin.startswith(prefix) if prefix else not s.origin)]
    if len({stored.origin for stored in matches}) > 1:
        raise InvalidArgument(f"the ids of several clusters begin with {prefix}: give more letters")
    if not matches and prefix:
        raise NoSuchSnapshot(
            f"no other cluster with the id {prefix} has backed up the volume {request.Volume}: see "
            f"`skep volume backups {request.Volume}`"
        )
    if not matches:
        raise NoSuchSnapshot(
            f"only another cluster has backed up the volume {request.Volume}: for its data, use "
            f"`skep volume restore {request.Volume} --cluster {snapshots[-1].origin[:12]}`"
        )
    return matches


def _select_scope(
    state: State, volume: str, snapshots: Sequence[StoredSnapshot], owner: str | None
) -> list[StoredSnapshot]:
    """Ignore the snapshots of another scope's volume that has the same name.

    Otherwise a team could back up a volume of its own to have it restored into another team's.
    """
    if owner is None:
        scope_id = find_snapshot_scope(state, snapshots[0].snapshot)
        stack = snapshots[0].snapshot.Owner
        is_unscoped = get_scope_id(state, stack) == NO_SCOPE
        own = [
            s
            for s in snapshots
            if find_snapshot_scope(state, s.snapshot) == scope_id
            or (is_unscoped and s.snapshot.Owner == stack)
        ]
    else:
        own = [s for s in snapshots if is_snapshot_of(state, s.snapshot, owner)]
        if not own and (former := [s.snapshot for s in snapshots if s.snapshot.Owner == owner]):
            if all(is_of_earlier_stack(state, snapshot) for snapshot in former):
                raise NoSuchSnapshot(_explain_earlier_stack(volume, owner))
            raise NoSuchSnapshot(_explain_former_scope(state, volume, owner))
    if not own:
        place = f"of the stack {owner}" if owner else "outside the stacks"
        raise NoSuchSnapshot(
            f"the volume {volume} {place} has no backup: the snapshots of that name are of "
            "another scope's volume"
        )
    if owner is None and len(own) < len(snapshots):
        raise Conflict(
            f"another scope has backed up a volume named {volume}: choose a snapshot from "
            f"`skep volume backups {volume}`, and name it with --snapshot"
        )
    return own


def _select_until(
    request: VolumeRestoreRequest, snapshots: Sequence[StoredSnapshot]
) -> Sequence[StoredSnapshot]:
    if not request.At:
        return snapshots
    until_ns = from_api_time(request.At) // 1000 * 1000 + 999  # clients keep only microseconds
    if snapshots[0].time_ns > until_ns:
        raise NoSuchSnapshot(
            f"the volume {request.Volume} has no backup that is old enough: the oldest is from "
            f"{snapshots[0].snapshot.Time[:19].replace('T', ' ')} UTC"
        )
    return [stored for stored in snapshots if stored.time_ns <= until_ns]


def _select_whole(
    request: VolumeRestoreRequest, snapshots: Sequence[StoredSnapshot]
) -> list[StoredSnapshot]:
    if not (whole := [stored for stored in snapshots if not stored.missing]):
        raise NoSuchSnapshot(
            f"{_describe_gap(snapshots[-1])}: `skep volume restore {request.Volume} --only` "
            "restores just this volume"
        )
    return whole


def _describe_gap(stored: StoredSnapshot) -> str:
    return (
        f"the backup with the snapshot {stored.short_id} of {stored.snapshot.Volume} lacks "
        f"{', '.join(stored.missing)}"
    )


def _choose_newest(snapshots: Sequence[StoredSnapshot]) -> tuple[StoredSnapshot, list[str]]:
    """Prefer a snapshot with data: an empty one is more often the result of the loss."""
    newest = snapshots[-1]
    chosen = next((stored for stored in reversed(snapshots) if not stored.is_set_empty), newest)
    if chosen is newest:
        return chosen, []
    return chosen, [
        f"the newer snapshot {newest.short_id} of {newest.snapshot.Volume} is empty, and was "
        f"skipped: `skep volume restore --snapshot {newest.short_id}` restores it"
    ]
