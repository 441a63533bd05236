"""Decide which snapshots a user may see, and choose the one to restore."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from manager.orchestrator.claims.core.consumers import State
from manager.state.queries.scopes import find_stack_scope
from manager.state.refs import get_cluster
from skep.api.access.operation import Action
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.types.restores import RestoreRequest, SnapshotStatus
from skep.api.types.volume_steps import Snapshot
from skep.process.times import SECOND_NS, from_api_time

SHORT_ID_LENGTH: Final = 8
"""As restic prints the ids of snapshots."""


class NoSuchSnapshot(NotFound):
    """No snapshot meets a request."""


class StoredSnapshot(Struct, frozen=True):
    """A snapshot, with the name and the stack of its repository's secret."""

    snapshot: Snapshot
    repository: str
    repository_owner: str = ""

    @property
    def time_ns(self) -> int:
        """When the backup began to read."""
        return from_api_time(self.snapshot.Time)

    @property
    def is_empty(self) -> bool:
        """Whether the snapshot holds no data."""
        return self.snapshot.SizeBytes == 0

    @property
    def short_id(self) -> str:
        """The beginning of the id, for messages."""
        return self.snapshot.ID[:SHORT_ID_LENGTH]


class SnapshotChoice(Struct, frozen=True):
    """The snapshot to restore, and what the user should know about the choice."""

    stored: StoredSnapshot
    warnings: list[str]


def select_permitted(
    state: State, rights: Rights | Unrestricted, action: Action, snapshots: Sequence[StoredSnapshot]
) -> list[StoredSnapshot]:
    """Return the snapshots on whose volumes a user has a right.

    Another cluster may have given a stack's name to another team. So its snapshots also need the
    right in the stack that owns the repository, or in the whole cluster for a shared repository.
    """
    if rights is UNRESTRICTED:
        return [*snapshots]
    cluster_id = get_cluster(state.clusters).id
    return [
        stored
        for stored in snapshots
        if rights.allows(action, "volume", stored.snapshot.Owner)
        and (
            stored.snapshot.ClusterID == cluster_id
            or rights.allows(action, "volume", stored.repository_owner)
        )
    ]


def render_snapshot(state: State, stored: StoredSnapshot, now_ns: int) -> SnapshotStatus:
    """Return a snapshot as clients see it."""
    snapshot = stored.snapshot
    is_foreign = snapshot.ClusterID != get_cluster(state.clusters).id
    return SnapshotStatus(
        ID=snapshot.ID,
        Time=snapshot.Time,
        AgeSeconds=max(now_ns - stored.time_ns, 0) // SECOND_NS,
        Volume=snapshot.Volume,
        Stack=snapshot.Owner,
        Repository=stored.repository,
        Cluster=(snapshot.ClusterID or "unknown") if is_foreign else "",
        IsDump=snapshot.IsDump,
        IsEmpty=stored.is_empty,
        SizeBytes=snapshot.SizeBytes,
    )


def choose_snapshot(
    state: State, request: RestoreRequest, snapshots: Sequence[StoredSnapshot], owner: str | None
) -> SnapshotChoice:
    """Choose among the snapshots of a volume. `owner` is its stack; None if the volume is gone.

    Errors:  NoSuchSnapshot; InvalidArgument or Conflict if the request is ambiguous.
    """
    snapshots = sorted(
        (stored for stored in snapshots if stored.snapshot.Volume == request.Volume),
        key=lambda stored: stored.time_ns,
    )
    if request.Snapshot:
        chosen, warnings = _find_by_id(request, snapshots), []
    else:
        candidates = _select_cluster(state, request, snapshots)
        if not request.Cluster:
            candidates = _select_scope(state, request.Volume, candidates, owner)
        chosen, warnings = _choose_newest(_select_until(request, candidates))
    if chosen.is_empty:
        warnings.append(f"the snapshot {chosen.short_id} of {request.Volume} holds no data")
    if chosen.snapshot.ClusterID != get_cluster(state.clusters).id:
        warnings.append(f"another cluster has taken the snapshot {chosen.short_id}")
    return SnapshotChoice(chosen, warnings)


def _find_by_id(request: RestoreRequest, snapshots: Sequence[StoredSnapshot]) -> StoredSnapshot:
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
    state: State, request: RestoreRequest, snapshots: Sequence[StoredSnapshot]
) -> list[StoredSnapshot]:
    if not snapshots:
        raise NoSuchSnapshot(f"the volume {request.Volume} has no backup")
    cluster_ids = sorted({stored.snapshot.ClusterID for stored in snapshots})
    prefix = request.Cluster or get_cluster(state.clusters).id
    matches = [cluster_id for cluster_id in cluster_ids if cluster_id.startswith(prefix)]
    if len(matches) > 1:
        raise InvalidArgument(f"the ids of several clusters begin with {prefix}: give more letters")
    if not matches:
        raise NoSuchSnapshot(
            f"the volume {request.Volume} has no backup by "
            f"{f'the cluster {prefix}' if request.Cluster else 'this cluster'}: to restore that of "
            f"another, use `skep volume restore {request.Volume} --cluster {cluster_ids[0]}`"
        )
    return [stored for stored in snapshots if stored.snapshot.ClusterID == matches[0]]


def _select_scope(
    state: State, volume: str, snapshots: Sequence[StoredSnapshot], owner: str | None
) -> list[StoredSnapshot]:
    """Ignore the snapshots of another scope's volume that has the same name.

    Otherwise a team could back up a volume of its own to have it restored into another team's.
    """
    owner_scope = find_stack_scope(state, snapshots[0].snapshot.Owner if owner is None else owner)
    own = [s for s in snapshots if find_stack_scope(state, s.snapshot.Owner) is owner_scope]
    if not own or (owner is None and len(own) < len(snapshots)):
        raise Conflict(
            f"another scope has backed up a volume named {volume}: choose a snapshot from "
            f"`skep volume backups {volume}`, and name it with --snapshot"
        )
    return own


def _select_until(
    request: RestoreRequest, snapshots: Sequence[StoredSnapshot]
) -> Sequence[StoredSnapshot]:
    if not request.At:
        return snapshots
    until_ns = from_api_time(request.At)
    if snapshots[0].time_ns > until_ns:
        raise NoSuchSnapshot(
            f"the volume {request.Volume} has no backup that is old enough: the oldest is from "
            f"{snapshots[0].snapshot.Time[:19].replace('T', ' ')} UTC"
        )
    return [stored for stored in snapshots if stored.time_ns <= until_ns]


def _choose_newest(snapshots: Sequence[StoredSnapshot]) -> tuple[StoredSnapshot, list[str]]:
    """Prefer a snapshot with data: an empty one is more often the result of the loss."""
    newest = snapshots[-1]
    chosen = next((stored for stored in reversed(snapshots) if not stored.is_empty), newest)
    if chosen is newest:
        return chosen, []
    return chosen, [
        f"the newer snapshot {newest.short_id} of {newest.snapshot.Volume} is empty, and was "
        f"passed over: `skep volume restore --snapshot {newest.short_id}` takes it"
    ]
