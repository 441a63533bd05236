"""Backups of the whole cluster in a restic repository. Not in Docker's API.

A backup is one snapshot of the encrypted state, and one snapshot for each platform of each local
image. Later backups reuse the snapshots of images.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Final

from msgspec import Struct, field

from skep.api.types.distribution.cluster_images import ImageGrant
from skep.process.times import from_api_time

SHORT_ID_LENGTH: Final = 8
"""The length of the ids that restic 0.14 gives for new snapshots."""


def get_image_key(digest: str, namespace: str, platform: str) -> str:
    """Return the key of one platform of a local image. All names of an image share its snapshot."""
    return sha256(f"{namespace} {digest} {platform}".encode()).hexdigest()[:20]


class BackupImage(Struct, frozen=True, kw_only=True):
    """One platform of a local image. `Namespace` is its access scope's; "" for the shared one.

    Tags:  the tags to restore; only in a `StateSummary`.
    """

    Key: str
    Name: str
    Grant: ImageGrant
    Namespace: str = ""
    Platform: str
    Tags: tuple[str, ...] = ()


class SnapshotOrigin(Struct, frozen=True, kw_only=True):
    """The cluster that has written a snapshot, and the time by its leader's clock, in RFC 3339.

    WriterID:  tells a restored cluster from its original, which has the same `ClusterID`.
    """

    ClusterID: str
    WriterID: str = ""
    Time: str


class ClusterSnapshot(Struct, frozen=True, kw_only=True):
    """A snapshot of the state or of an image.

    Images:      the short ids of the snapshots of a state's images, by the images' keys.
    IsComplete:  they are all that the state needs.
    Sequence:    a state's time in nanoseconds, raised above the `order` of all earlier states of
                 its cluster; 0 if a release before 0.5.0 has written or listed it.
    """

    ID: str
    Origin: SnapshotOrigin
    IsState: bool = True
    Images: dict[str, str] = field(default_factory=dict)
    IsComplete: bool = True
    Sequence: int = 0

    @property
    def order(self) -> int:
        """The key that sorts states as they were made, even if a wrong clock has dated them."""
        return self.Sequence or from_api_time(self.Origin.Time)


class ClusterBackupRequest(Struct, frozen=True, kw_only=True):
    """The body of POST /cluster/backups. `Repository` is a secret; "" for the swarm's default."""

    Repository: str = ""


class FormerNodeStatus(Struct, frozen=True, kw_only=True):
    """A node in a backup. `Volumes` are the volumes and folders whose home it is."""

    Hostname: str
    Role: str
    Labels: dict[str, str] = field(default_factory=dict)
    Volumes: list[str] = field(default_factory=list)


class StateSummary(Struct, frozen=True, kw_only=True):
    """The contents of a backup's state.

    Counts:        the number of objects of each kind.
    Repositories:  the `hash_repository` of the secret that the backup was written with, by name.
    Groups:        the number of members of each replication group that has data.
    """

    ClusterID: str
    Counts: dict[str, int]
    Images: list[BackupImage] = field(default_factory=list)
    Nodes: list[FormerNodeStatus] = field(default_factory=list)
    IsAutolocked: bool = False
    Warnings: list[str] = field(default_factory=list)
    Repositories: dict[str, str] = field(default_factory=dict)
    Groups: dict[str, int] = field(default_factory=dict)


class BackupChoice(Struct, frozen=True, kw_only=True):
    """Selects a backup in a repository.

    AtNs:       take the newest backup up to this time; 0 for the newest.
    ClusterID:  an id or its beginning; needed if the repository has several clusters.
    """

    AtNs: int = 0
    ClusterID: str = ""
    AllowMissingImages: bool = False


class RepositoryRestoreRequest(Struct, frozen=True, kw_only=True):
    """The body of POST /cluster/restore-repository. `Repository` is the content of its secret."""

    Repository: bytes
    Choice: BackupChoice = BackupChoice()
    AdvertiseAddr: str = ""
    ListenAddr: str = ""
    DataPathAddr: str = ""

    def __repr__(self) -> str:
        return "RepositoryRestoreRequest(...)"


class RestoredCluster(Struct, frozen=True, kw_only=True):
    """The result of a restore. `Time` is that of the backup, and `NodeID` the new manager.

    Repository:  the name of the secret that the backup was written with.
    Groups:      as in `StateSummary`.
    """

    NodeID: str
    ClusterID: str
    Time: str
    Repository: str = ""
    Nodes: list[FormerNodeStatus] = field(default_factory=list)
    IsAutolocked: bool = False
    Groups: dict[str, int] = field(default_factory=dict)


class RestoreEvent(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A line of a restore's response. The last line has either `Result` or `Error`."""

    Message: str = ""
    Warning: str = ""
    Result: RestoredCluster | None = None
    Error: str = ""


class ReplacedNode(Struct, frozen=True, kw_only=True):
    """A node that has taken the place of the former node with its hostname, and its new labels."""

    Hostname: str
    Labels: dict[str, str] = field(default_factory=dict)


class ReplacementResponse(Struct, frozen=True, kw_only=True):
    """The replaced nodes, and whether the backup schedules still wait after a restore."""

    Nodes: list[ReplacedNode] = field(default_factory=list)
    AreBackupsPaused: bool = False
