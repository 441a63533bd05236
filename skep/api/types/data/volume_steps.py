"""The steps of moves, backups and restores, which the leader sends to nodes through tunnels.

A node runs a step for as long as its stream is open. Every step can be repeated after any
interruption. Not in Docker's API, and not for clients.
"""

from __future__ import annotations

from typing import Annotated, Final, TypeAlias, cast

from msgspec import Meta, Raw, Struct, field

from skep.api.types.data.cluster_backups import BackupImage, SnapshotOrigin

STEP_PATH: Final = "/skep/volumes/step"
STEP_VERSION_PARAMETER: Final = "version"
"""The query parameter for the version of the leader's state, which reveals a step that is late."""
STEP_PROGRESS_INTERVAL_S: Final = 1.0
"""A node sends a `StepEvent` at least this often."""


class StepEvent(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A line of a step's response. The last line has either `Result` or `Error`.

    IsRetryable:  the error may pass by itself, as that of a lost connection does.
    LacksSpace:   the node's disk has no room for the data beside its reserve.
    Output:       the last lines of the user's command that has caused the error.
    """

    DoneBytes: int = 0
    TotalBytes: int = 0
    Result: Raw = Raw()
    Error: str = ""
    IsRetryable: bool = False
    LacksSpace: bool = False
    Output: list[str] = field(default_factory=list)


class StepDone(Struct, frozen=True, omit_defaults=True):
    """The result of a step that returns nothing else. `Warnings` are for the user."""

    Warnings: list[str] = field(default_factory=list)


class VolumeDefinition(Struct, frozen=True, kw_only=True):
    """What a new volume needs besides its files. `Owner` is its stack."""

    Name: str
    Owner: str = ""
    Labels: dict[str, str] = field(default_factory=dict)


STAGING_PREFIX: Final = "skep-staging-"


def build_staging_name(operation_id: str, index: int) -> str:
    """Return the name of the volume in which an operation prepares the data of its nth volume."""
    return f"{STAGING_PREFIX}{operation_id}-{index}"


# Moves


class FlushTask(Struct, frozen=True, kw_only=True, tag=True):
    """Run the shell command that makes a task write its buffered data. Result: `StepDone`."""

    OperationID: str
    ContainerID: str
    Command: str


SWITCHOVER_TIMEOUT_S: Final = 30


class RunSwitchover(Struct, frozen=True, kw_only=True, tag=True):
    """Run a replication group's switchover command in its primary. Result: `StepDone`.

    OperationID:  the service's id, so that a group's next command ends its last one.
    """

    OperationID: str
    ContainerID: str
    Command: str
    Candidate: str
    CandidateSlot: int


class OfferVolumes(Struct, frozen=True, kw_only=True, tag=True):
    """Let one peer read volumes. Result: `VolumeOffer`.

    IsFinal:     fail if a container runs with one of the volumes.
    StaysInUse:  no stop will follow, so containers that are not tasks may have the volumes.
    """

    OperationID: str
    Volumes: list[str]
    PeerNodeID: str
    IsFinal: bool = False
    StaysInUse: bool = False


class VolumeOffer(Struct, frozen=True, kw_only=True):
    """Where and how a peer reads the offered volumes. The leader passes it on unchanged."""

    Volumes: list[VolumeDefinition]
    Port: int
    Fingerprint: bytes
    Ticket: bytes


class CopyVolumes(Struct, frozen=True, kw_only=True, tag=True):
    """Make the operation's staging volumes equal to a peer's volumes. Result: `CopyResult`.

    IsFinal:         nothing writes to the source: verify the copy, and sync it to disk.
    IsRenamed:       a data copy: it replaces no volume, and leaves the background reserve free.
    FirstIndex:      the number of the first staging volume.
    DetectsChanges:  list the source again after the pass. These three need release 0.5.0.
    """

    OperationID: str
    Offer: VolumeOffer
    PeerHost: str
    PeerName: str
    IsFinal: bool = False
    IsRenamed: bool = False
    FirstIndex: int = 0
    DetectsChanges: bool = False


class CopyResult(Struct, frozen=True, kw_only=True):
    """The size of the volumes, and how much of it this pass has had to transfer.

    IsUnchanged:  `DetectsChanges` has found none, so the copy is from one moment.
    """

    TotalBytes: int
    CopiedBytes: int
    IsUnchanged: bool = False


# Standby copies. A copy's id is the `OperationID` of its steps, and `DiscardStaging` deletes it.

STANDBY_PREFIX: Final = "skep-standby-"


def build_standby_name(copy_id: str, side: int, index: int) -> str:
    """Return the name of the nth volume on one of the two sides of a standby copy."""
    return f"{STANDBY_PREFIX}{copy_id}-{index}{'ab'[side]}"


class StandbyPass(Struct, frozen=True, kw_only=True):
    """A complete pass of a standby copy. `Time` is its start; "" if there is no such pass."""

    Number: int = 0
    Time: str = ""

    @property
    def side(self) -> int:
        """The side that has its data."""
        return self.Number % 2


class StageDump(Struct, frozen=True, kw_only=True, tag=True):
    """Write a dump as `DUMP_FILE` into the nth staging volume. Result: `StepDone`."""

    OperationID: str
    Index: int
    Owner: str
    ContainerID: str
    Dump: str
    Before: str = ""
    After: str = ""


class UpdateStandbyCopy(Struct, frozen=True, kw_only=True, tag=True):
    """Run a live pass, and leave the data of the last complete one alone. Result: `StepDone`."""

    OperationID: str
    Source: CopyVolumes
    Time: str


class ReadStandbyCopy(Struct, frozen=True, kw_only=True, tag=True):
    """Find the last pass for which these volumes of a copy are complete. Result: `StandbyPass`.

    OperationID:  if set, first end a pass in progress, and refuse late ones.
    """

    OperationID: str = ""
    CopyID: str
    Indexes: list[int]


class SeedMove(Struct, frozen=True, kw_only=True, tag=True):
    """Make the older side of a copy's nth volume a move's staging volume. Result: `StepDone`."""

    OperationID: str
    VolumeCount: int
    Index: int
    MoveID: str
    MoveIndex: int


class FindLeftFiles(Struct, frozen=True, kw_only=True, tag=True):
    """Find the files of a kept copy that the offered volume lacks. Result: `LeftFiles`.

    Since:  the time of the standby copy from which that volume has grown.
    """

    OperationID: str
    Source: CopyVolumes
    KeptName: str
    Since: str


class LeftFiles(Struct, frozen=True, kw_only=True):
    """The number of files that only a kept copy has, or has newer, and the first paths."""

    Count: int
    Paths: list[str]


# Switching volumes


class CheckInstall(Struct, frozen=True, kw_only=True, tag=True):
    """Fail if `InstallVolume` would, without changing anything. Result: `StepDone`.

    MayReplace:  a volume may already have the new name.
    IsFinal:     also fail if a container runs with that volume. Otherwise sync `Source` to disk.
    """

    OperationID: str
    Source: str
    Name: str
    MayReplace: bool = False
    IsFinal: bool = False


class InstallVolume(Struct, frozen=True, kw_only=True, tag=True):
    """Rename the volume `Source`, a staging volume or a kept copy. Result: `KeptCopy`.

    A volume that has the new name is first retired, as by `RetireVolume`. A running container
    with that volume fails the step.
    Sequence:  grows with each operation. A step with the sequence of the volume's last install
               has been done, and one with a lower sequence is outdated.
    """

    Source: str
    Volume: VolumeDefinition
    Sequence: int
    KeptName: str


class RetireVolume(Struct, frozen=True, kw_only=True, tag=True):
    """Rename a volume to `KeptName`, and mark it as left behind. Result: `KeptCopy`.

    Nothing happens if the volume is missing, or was installed with a higher sequence. A running
    container with the volume fails the step, as retryable.
    """

    Name: str
    Sequence: int
    KeptName: str


class KeptCopy(Struct, frozen=True):
    """The name of the retired volume; "" if there was none."""

    Name: str = ""


class DiscardStaging(Struct, frozen=True, kw_only=True, tag=True):
    """End an operation's other steps; delete its staging volumes and offers. Result: `StepDone`."""

    OperationID: str


# Repositories


class RepositoryAccess(Struct, frozen=True, kw_only=True):
    """A restic repository and its credentials, as `skep.api.backup_repository` has parsed them.

    ID:  the id that the repository must have; "" until it is known.
    LiteralPassword, LiteralVariables:  the credentials exactly as written, where the rules of env
         files make something else of them.
    """

    Address: str
    Password: str
    Variables: dict[str, str] = field(default_factory=dict)
    CACertificates: str = ""
    SSHKey: str = ""
    KnownHosts: str = ""
    LiteralPassword: str = ""
    LiteralVariables: dict[str, str] = field(default_factory=dict)
    ID: str = ""

    def __repr__(self) -> str:
        return "RepositoryAccess(...)"


class OpenRepository(Struct, frozen=True, kw_only=True, tag=True):
    """Read a repository's id; with `MayCreate`, create it if needed. Result: `RepositoryInfo`."""

    Repository: RepositoryAccess
    MayCreate: bool = False


class RepositoryInfo(Struct, frozen=True):
    """The id that restic has given a repository."""

    ID: str


class Snapshot(Struct, frozen=True, kw_only=True):
    """A complete backup of a volume. `Time` is by the leader's clock, in RFC 3339.

    ScopeID:     the identity of the scope that `Owner` was in; "" if that was not recorded.
    PreviewID:   the id of the preview that `Owner` was; "" for a permanent stack.
    WriterID:    tells a restored cluster from its original, which has the same `ClusterID`.
    IsDump:      it holds the output of a dump command, not the volume's files.
    FileCount:   the number of regular files.
    EntryCount:  the number of names of any type, such as folders and links; 0 for a dump.
    SetID:       shared by the snapshots that one backup has taken of the volumes `SetVolumes`.
                 Both are empty for a volume that was backed up alone.
    Architecture:  the only processor architecture that can read its files; "" if none is known.
    Sequence:    that of its operation, which grows under one `WriterID`; 0 if it is not known.
    Warnings:    what restic could not keep; only in the result of `BackUpVolume`.
    """

    ID: str
    Time: str
    Volume: str
    Owner: str = ""
    ScopeID: str = ""
    PreviewID: str = ""
    ClusterID: str = ""
    WriterID: str = ""
    IsDump: bool = False
    SizeBytes: int = 0
    FileCount: int = 0
    EntryCount: int = 0
    SetID: str = ""
    SetVolumes: list[str] = field(default_factory=list)
    Architecture: str = ""
    Sequence: int = 0
    Warnings: list[str] = field(default_factory=list)

    @property
    def is_empty(self) -> bool:
        """Whether the snapshot holds nothing. An empty file, a folder or a link is data."""
        return not (self.SizeBytes or self.FileCount or self.EntryCount)


class BackUpVolume(Struct, frozen=True, kw_only=True, tag=True):
    """Write a snapshot, or fail and leave none that `ListSnapshots` returns. Result: `Snapshot`.

    Dump, Before, After:  shell commands that run in the container. `After` runs whenever `Before`
                          has begun, also if the step is interrupted.
    IsWarmUp:      only upload the data, so that the next backup of this operation is short.
    IsStopped:     fail if a running container can write to the volume.
    MemberVolume:  in a replication group, the volume to read. The snapshot is named `Volume`.
    """

    OperationID: str
    Repository: RepositoryAccess
    Volume: str
    Owner: str
    ClusterID: str
    Time: str
    ScopeID: str = ""
    PreviewID: str = ""
    WriterID: str = ""
    Architecture: str = ""
    Sequence: int = 0
    ContainerID: str = ""
    Dump: str = ""
    Before: str = ""
    After: str = ""
    IsWarmUp: bool = False
    IsStopped: bool = False
    SetID: str = ""
    SetVolumes: list[str] = field(default_factory=list)
    MemberVolume: str = ""

    @property
    def source(self) -> str:
        """The volume whose files are read."""
        return self.MemberVolume or self.Volume


class BackUpVolumes(Struct, frozen=True, kw_only=True, tag=True):
    """Write several snapshots between their hooks, each run once. Result: `list[Snapshot]`."""

    OperationID: str
    Steps: list[BackUpVolume]


class ListSnapshots(Struct, frozen=True, kw_only=True, tag=True):
    """List the complete snapshots of one volume, or of all. Result: `list[Snapshot]`, by time.

    MayBePartial:  if a snapshot is unreadable, return `PartialSnapshots` instead of failing. A node
                   of release 0.4.0 does neither: it leaves the snapshot out.
    """

    Repository: RepositoryAccess
    Volume: str = ""
    MayBePartial: bool = False


class PartialSnapshots(Struct, frozen=True):
    """The readable snapshots, and a message that names the others and the repair."""

    Snapshots: list[Snapshot]
    Problem: str


SNAPSHOT_LISTING: Final = cast(
    "type[list[Snapshot] | PartialSnapshots]", list[Snapshot] | PartialSnapshots
)
"""The result of `ListSnapshots` with `MayBePartial`."""

DUMP_FILE: Final = "dump"


class FetchSnapshot(Struct, frozen=True, kw_only=True, tag=True):
    """Restore a snapshot into the operation's nth staging volume, verified and synced to disk.

    A dump becomes the file `DUMP_FILE`, which all users can read. Result: `StepDone`.
    IsBackground:  run at the lowest priority. All of the operation's staging volumes, and the
                   tasks that mount them, then leave a larger reserve on the disk.
    """

    OperationID: str
    Index: int
    Owner: str
    Repository: RepositoryAccess
    Snapshot: Snapshot
    IsBackground: bool = False


class CreateStaging(Struct, frozen=True, kw_only=True, tag=True):
    """Create the operation's nth staging volume, or empty it. Result: `StepDone`.

    Folders:  the subpaths to create in it. Nodes before 0.5.0 ignore them.
    """

    OperationID: str
    Index: int
    Owner: str
    Folders: list[str] = field(default_factory=list)


class ForgetSnapshots(Struct, frozen=True, kw_only=True, tag=True):
    """Delete snapshots; with `Prune`, also unfinished ones and unused data. Result: `StepDone`.

    WriterID:  the cluster whose unfinished snapshots to delete; others may still finish theirs.
    KnownIDs:  the last good backups, which are not unfinished even if their receipts are lost.
    """

    Repository: RepositoryAccess
    IDs: list[str]
    Prune: bool = False
    KnownIDs: list[str] = field(default_factory=list)
    WriterID: str = ""


class CheckRepository(Struct, frozen=True, kw_only=True, tag=True):
    """Check a repository, and read back part `Part` of `Parts` of its data. Result: `StepDone`."""

    Repository: RepositoryAccess
    Part: int = 1
    Parts: int = 1


# Trial restores


class MeasureMemory(Struct, frozen=True, tag=True):
    """Measure the node's available memory. Result: a number of bytes."""


class ExamineTask(Struct, frozen=True, kw_only=True, tag=True):
    """Fail unless a task is healthy, and shell commands succeed in it. Result: `ExaminedTask`.

    IsServer:  without a health check, the task must run for a while, and may need time to answer.
    """

    OperationID: str
    ContainerID: str
    IsServer: bool
    Queries: list[str]


class ExaminedTask(Struct, frozen=True, kw_only=True):
    """Whether the task has a health check, which may be its image's."""

    HasHealthCheck: bool


# The cluster's own backups


class BackUpImage(Struct, frozen=True, kw_only=True, tag=True):
    """Write a snapshot of one platform of a local image. Result: the snapshot's short id."""

    OperationID: str
    Repository: RepositoryAccess
    Origin: SnapshotOrigin
    Image: BackupImage


class StageState(Struct, frozen=True, kw_only=True, tag=True):
    """Write a part of the encrypted state to a staging volume. Result: `StepDone`."""

    OperationID: str
    Offset: int
    Data: bytes


class BackUpState(Struct, frozen=True, kw_only=True, tag=True):
    """Write a snapshot of the staged state. Result: the snapshot's short id.

    Images, IsComplete, Sequence:  as in `ClusterSnapshot`.
    """

    OperationID: str
    Repository: RepositoryAccess
    Origin: SnapshotOrigin
    SHA256: str
    Images: dict[str, str]
    IsComplete: bool
    Sequence: int = 0


class ListClusterSnapshots(Struct, frozen=True, kw_only=True, tag=True):
    """List the snapshots of states and images. Result: `list[ClusterSnapshot]`, by time.

    MayBePartial:  leave out unreadable snapshots instead of failing.
    """

    Repository: RepositoryAccess
    MayBePartial: bool = False


class ForgetClusterSnapshots(Struct, frozen=True, kw_only=True, tag=True):
    """Delete snapshots of states and images, but not their data. Result: `StepDone`."""

    Repository: RepositoryAccess
    IDs: list[str]


# Previews


class DeletePreviewData(Struct, frozen=True, kw_only=True, tag=True):
    """Delete what a removed preview has created. Result: its volumes that `Deletes` lacks.

    Deletes:       by a volume's name, whether to delete it; False if another stack uses it.
    Repositories:  those of the images that its deploys have built.
    UnusedRepositories:  those of them that no other stack needs.
    """

    PreviewID: Annotated[str, Meta(min_length=1)]
    Stack: str
    Deletes: dict[str, bool] = field(default_factory=dict)
    Repositories: list[str] = field(default_factory=list)
    UnusedRepositories: list[str] = field(default_factory=list)


VolumeStep: TypeAlias = (
    FlushTask
    | DeletePreviewData
    | RunSwitchover
    | OfferVolumes
    | CopyVolumes
    | StageDump
    | UpdateStandbyCopy
    | ReadStandbyCopy
    | SeedMove
    | FindLeftFiles
    | CheckInstall
    | InstallVolume
    | RetireVolume
    | DiscardStaging
    | CreateStaging
    | OpenRepository
    | BackUpVolume
    | BackUpVolumes
    | ListSnapshots
    | FetchSnapshot
    | ForgetSnapshots
    | CheckRepository
    | MeasureMemory
    | ExamineTask
    | BackUpImage
    | StageState
    | BackUpState
    | ListClusterSnapshots
    | ForgetClusterSnapshots
)
