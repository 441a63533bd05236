"""Group snapshots into the sets that were taken together. A set counts only if it is whole."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from msgspec import Struct

from skep.api.types.data.volume_steps import Snapshot
from skep.process.times import from_api_time


class SnapshotSet(Struct, frozen=True):
    """The ids of one backup's snapshots, and the volumes whose snapshots it lacks."""

    ids: tuple[str, ...]
    missing: tuple[str, ...]


def map_sets(snapshots: Iterable[Snapshot]) -> dict[str, SnapshotSet]:
    """Return each snapshot's set, by id. A snapshot that records no set is whole by itself."""
    ordered = sorted(snapshots, key=lambda snapshot: from_api_time(snapshot.Time))
    backups = defaultdict[tuple[str, ...], dict[str, str]](dict)
    for snapshot in ordered:
        backups[_get_key(snapshot)][snapshot.Volume] = snapshot.ID
    sets = {}
    for snapshot in ordered:
        ids = backups[_get_key(snapshot)]
        if ids[snapshot.Volume] != snapshot.ID:  # a later attempt of its backup has replaced it
            ids = {snapshot.Volume: snapshot.ID}
        missing = tuple(name for name in snapshot.SetVolumes if name not in ids)
        sets[snapshot.ID] = SnapshotSet(tuple(ids.values()), missing)
    return sets


def _get_key(snapshot: Snapshot) -> tuple[str, ...]:
    return snapshot.ClusterID, snapshot.WriterID, snapshot.Owner, snapshot.SetID or snapshot.ID
