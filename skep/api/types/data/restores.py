"""Restores of volumes, and the recovery of lost nodes. Not in Docker's API."""

from __future__ import annotations

from typing import Final

from msgspec import UNSET, Struct, UnsetType, field

from skep.api.types.data.volume_operations import VolumeOperationStatus

LIST_TIMEOUT_S: Final = 480.0
"""How long a node may take to list a repository. Without a cache, it reads every snapshot."""
RESPONSE_TIMEOUT_S: Final = LIST_TIMEOUT_S + 60.0


class SnapshotStatus(Struct, frozen=True, kw_only=True):
    """A backup of a volume.

    Scope:       in a listing, the identity of the scope that owns it, which may be removed.
    Repository:  the name of the repository's secret.
    Cluster:     the id of the cluster that took the backup; "" if this cluster did.
    AgeSeconds:  by the leader's clock.
    SetVolumes:  the volumes that were backed up together, if there were several.
    IsIncomplete:  one of them has no snapshot, so the backup does not count.
    IsProven, HasFailed:  in a listing, mark the last snapshots to pass and to fail a trial.
    """

    ID: str
    Time: str
    AgeSeconds: int
    Volume: str
    Stack: str = ""
    Scope: str = ""
    Repository: str = ""
    Cluster: str = ""
    IsDump: bool = False
    IsEmpty: bool = False
    SizeBytes: int = 0
    SetVolumes: list[str] = field(default_factory=list)
    IsIncomplete: bool = False
    IsProven: bool = False
    HasFailed: bool = False


class SnapshotList(Struct, frozen=True, kw_only=True):
    """Snapshots, oldest first. `Failures` names the repositories that could not be read."""

    Snapshots: list[SnapshotStatus] = field(default_factory=list)
    Failures: list[str] = field(default_factory=list)


class SnapshotSelection(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The cluster's own snapshots of a stack, of a volume, or of a stack's volume.

    Scope:  only those that this scope owns, by its name or its identity.
    IDs:    fail unless exactly these are selected, as a dry run has listed them.
    """

    Stack: str = ""
    Volume: str = ""
    Scope: str = ""
    Repository: str = ""
    IDs: list[str] | None = None
    DryRun: bool = False


class SelectedSnapshots(Struct, frozen=True, kw_only=True):
    """The snapshots of a selection before the change, and the prunes that delete them."""

    Snapshots: list[SnapshotStatus]
    Operations: list[VolumeOperationStatus] = field(default_factory=list)


class VolumeRestoreRequest(
    Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True
):
    """The volume to restore, by default from its newest snapshot, and the place for its data.

    At:        take the newest snapshot that is not after this time, in RFC 3339.
    Snapshot:  take the snapshot whose id begins with this text.
    Copy:      take this kept copy instead of a snapshot.
    Cluster:   choose among the snapshots of the cluster whose id begins with this text.
    As:        the name of the restored volume, if it is not `Volume`.
    Replace:   the restored volume may exist. Its data is kept as a copy.
    Raw:       do not load a dump, but put it into a new volume as a file.
    Only:      leave out the other volumes of its set.
    NoRollback:  keep the restored data even if the services fail on it.
    """

    Volume: str
    At: str = ""
    Snapshot: str = ""
    Copy: str = ""
    Cluster: str = ""
    Repository: str = ""
    Node: str = ""
    As: str = ""
    Replace: bool = False
    Raw: bool = False
    Only: bool = False
    NoRollback: bool = False
    DryRun: bool = False


class PlannedVolume(Struct, frozen=True, kw_only=True):
    """A volume and the source of its data: a snapshot, or a kept copy.

    LoadedBy:  the service whose one-off task loads the dump.
    Replaces:  the names of the nodes whose volume of this name becomes a kept copy.
    StandbyTime, StandbyAgeSeconds:  set if `Copy` is a standby copy.
    Node:      in a replication group, the member's node. Without a source, the volume is emptied.
    """

    Name: str
    Snapshot: SnapshotStatus | None = None
    Copy: str = ""
    LoadedBy: str = ""
    Node: str = ""
    Replaces: list[str] = field(default_factory=list)
    StandbyTime: str = ""
    StandbyAgeSeconds: int = 0


class RestorePlan(Struct, frozen=True, kw_only=True):
    """The restore of volumes that share a node.

    Services:     the services that mount them. They stop for the switch, and start on `Node`.
    OtherNodes:   in a replication group, the nodes of the members that get the same data, and
                  whose volumes are not listed.
    Problems:     why a recovery cannot restore these volumes.
    OperationID:  "" for a dry run, and if there are problems.
    """

    Volumes: list[PlannedVolume] = field(default_factory=list)
    Stack: str = ""
    Node: str = ""
    Services: list[str] = field(default_factory=list)
    Warnings: list[str] = field(default_factory=list)
    Problems: list[str] = field(default_factory=list)
    OperationID: str = ""
    OtherNodes: list[str] = field(default_factory=list)


class RecoveryRequest(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The lost node whose volumes are restored; "" with `All`.

    To:         the node that gets the volumes; by default the managers choose for each group.
    Without:    the volumes and folders that are given up, so that services start without them.
    Rebuild:    the replication groups that may lose writes to form anew, as `SERVICE`, or as
                `SERVICE.SLOT` for the member whose data is kept.
    Member:     instead of a node, the member `SERVICE.SLOT` that is to clone again.
    Force:      recover a node that is not known to be lost.
    UseCopies:  whether a copy that a move has left is taken if it is newer than the backups.
                While this is null, a group with such a copy is refused. False also accepts
                the backups from before a restore, if the restored data has none.
    """

    Node: str = ""
    All: bool = False
    To: str = ""
    Repository: str = ""
    Without: list[str] = field(default_factory=list)
    Force: bool = False
    UseCopies: bool | None = None
    Rebuild: list[str] | UnsetType = UNSET
    Member: str | UnsetType = UNSET
    DryRun: bool = False


class RecoveryPlan(Struct, frozen=True, kw_only=True):
    """The restores of a recovery, with one for each group of volumes that share a node.

    Undecided:  the nodes that have no session, but may not be gone. While there are any, nothing
                is planned, and the client repeats its request.
    """

    Nodes: list[str] = field(default_factory=list)
    Groups: list[RestorePlan] = field(default_factory=list)
    Problems: list[str] = field(default_factory=list)
    Warnings: list[str] = field(default_factory=list)
    Undecided: list[str] = field(default_factory=list)
