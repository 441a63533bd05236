"""Describe a repository's snapshots, and decide which of them a user may see."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.data.core.snapshot_sets import map_sets
from manager.data.repositories.core.records import get_writer_id
from manager.data.status.core.proof_inputs import find_proven_ns
from manager.orchestrator.claims.core.consumers import State
from manager.state.objects.access import NO_SCOPE
from manager.state.queries.data_owners import (
    find_snapshot_scope,
)
from manager.state.queries.volume_ids import VolumeID
from manager.state.refs import get_cluster
from skep.api.access.operation import Action
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import NotFound
from skep.api.types.data.restores import SnapshotStatus
from skep.api.types.data.volume_steps import Snapshot
from skep.process.times import SECOND_NS, from_api_time

SHORT_ID_LENGTH: Final = 8
"""As restic prints the ids of snapshots."""


class NoSuchSnapshot(NotFound):
    """No snapshot meets a request."""


class StoredSnapshot(Struct, frozen=True):
    """A snapshot, with the name and the stack of its repository's secret.

    origin:   identifies the cluster that has taken it; "" for this cluster.
    old_node: the node that has listed it, if that node leaves out unreadable snapshots silently.
    others:   the other snapshots of its set.
    missing:  the volumes of its set that have no snapshot.
    is_in_future:  a wrong clock has dated it.
    is_postdated:  it was taken before its volume's last good backup, but has no earlier date.
    """

    snapshot: Snapshot
    repository: str
    repository_owner: str = ""
    origin: str = ""
    old_node: str = ""
    others: tuple[StoredSnapshot, ...] = ()
    missing: tuple[str, ...] = ()
    is_in_future: bool = False
    is_postdated: bool = False

    @property
    def id(self) -> str:
        """The snapshot's id."""
        return self.snapshot.ID

    @property
    def time_ns(self) -> int:
        """When the backup began to read."""
        return from_api_time(self.snapshot.Time)

    @property
    def volume_id(self) -> VolumeID:
        """The volume that was backed up."""
        return VolumeID(self.snapshot.Volume, self.snapshot.Owner)

    @property
    def is_empty(self) -> bool:
        """Whether the snapshot holds no data."""
        return self.snapshot.is_empty

    @property
    def is_set_empty(self) -> bool:
        """Whether no snapshot of its set holds data."""
        return all(stored.is_empty for stored in (self, *self.others))

    @property
    def short_id(self) -> str:
        """The beginning of the id, for messages."""
        return self.snapshot.ID[:SHORT_ID_LENGTH]


def select_permitted(
    state: State, rights: Rights | Unrestricted, action: Action, snapshots: Sequence[StoredSnapshot]
) -> list[StoredSnapshot]:
    """Return the snapshots in whose scopes a user has a right.

    Another cluster may have given a stack's name to another team. So its snapshots also need the
    right in the stack that owns the repository, or in the whole cluster for a shared repository.
    """
    if rights is UNRESTRICTED:
        return [*snapshots]
    cluster_id = get_cluster(state.clusters).id
    return [
        stored
        for stored in snapshots
        if rights.allows_in_scope(action, "volume", find_snapshot_scope(state, stored.snapshot))
        and (
            stored.snapshot.ClusterID == cluster_id
            or rights.allows(action, "volume", stored.repository_owner)
        )
    ]


def mark_origins(state: State, snapshots: Sequence[StoredSnapshot]) -> list[StoredSnapshot]:
    """Return the snapshots in order of time, each with its origin.

    A cluster that was restored from a backup has the id of its original, which may still run. The
    two write under different marks. A volume's history is that of this cluster's mark, or else of
    the mark on its last known backup, and includes all that came before that mark's first snapshot.
    """
    cluster, writer_id = get_cluster(state.clusters), get_writer_id(state)
    snapshots = sorted(snapshots, key=lambda stored: stored.time_ns)
    known_ids = {
        record.last_good.snapshot_id for record in state.volume_backups if record.last_good
    }
    writers = {s.volume_id: s.snapshot.WriterID for s in snapshots if s.snapshot.ID in known_ids}
    writers |= {s.volume_id: writer_id for s in snapshots if s.snapshot.WriterID == writer_id}
    marked, begun = [], set[VolumeID]()
    for stored in snapshots:
        snapshot, origin = stored.snapshot, ""
        if snapshot.ClusterID != cluster.id:
            origin = snapshot.ClusterID or "unknown"
        elif snapshot.WriterID == writers.get(stored.volume_id):
            begun.add(stored.volume_id)
        elif stored.volume_id in begun:
            origin = snapshot.WriterID
        marked.append(replace(stored, origin=origin))
    return marked


def link_sets(snapshots: Sequence[StoredSnapshot], volume: str) -> list[StoredSnapshot]:
    """Return the snapshots of one volume or of all, each with the rest of its set."""
    sets, by_id = map_sets(s.snapshot for s in snapshots), {s.id: s for s in snapshots}
    return [
        replace(
            stored,
            others=tuple(by_id[id_] for id_ in sets[stored.id].ids if id_ != stored.id),
            missing=sets[stored.id].missing,
        )
        for stored in snapshots
        if volume in ("", stored.snapshot.Volume)
    ]


def render_snapshot(stored: StoredSnapshot, now_ns: int) -> SnapshotStatus:
    """Return a snapshot as clients see it."""
    snapshot = stored.snapshot
    return SnapshotStatus(
        ID=snapshot.ID,
        Time=snapshot.Time,
        AgeSeconds=max(now_ns - stored.time_ns, 0) // SECOND_NS,
        Volume=snapshot.Volume,
        Stack=snapshot.Owner,
        Repository=stored.repository,
        Cluster=stored.origin,
        IsDump=snapshot.IsDump,
        IsEmpty=stored.is_empty,
        SizeBytes=snapshot.SizeBytes,
        SetVolumes=snapshot.SetVolumes,
        IsIncomplete=bool(stored.missing),
    )


def describe_snapshot(state: State, stored: StoredSnapshot, now_ns: int) -> SnapshotStatus:
    """Return a snapshot for a listing, which also has its scope and the result of its trial."""
    scope_id = find_snapshot_scope(state, stored.snapshot)
    records = state.volume_backups.by(volume=stored.snapshot.Volume)
    has_failed = any(r.trial.failed_snapshot_id == stored.id for r in records if r.trial)
    tried = (r for r in records if r.trial and r.trial.proven_id == stored.id)
    return replace(
        render_snapshot(stored, now_ns),
        Scope="" if scope_id == NO_SCOPE else scope_id,
        IsProven=not has_failed and any(find_proven_ns(state, record) for record in tried),
        HasFailed=has_failed,
    )
