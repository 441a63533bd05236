"""The volumes of all nodes, as `skep volume ls` and `prune` show them. Not in Docker's API."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct, field

from skep.api.types.data.node_volumes import ReportedVolume
from skep.api.types.distribution.image_cleanup import NodeFailure


class MeasuredVolume(Struct, frozen=True, kw_only=True):
    """A node's volume. `Size` is in bytes; None if it is not on the disk, or not known yet."""

    Volume: ReportedVolume
    Size: int | None = None


class ListedCopy(Struct, frozen=True, kw_only=True):
    """Data of a volume that no service uses any more.

    IsKept:  a move or a restore has renamed it, at the time `KeptAt`. Otherwise it is a volume of
             the same name on another node than the home.
    PartOf:  in a replication group, the kept copy of the same operation that stands for this one.
    """

    Name: str
    Node: str
    NodeID: str
    Size: int | None = None
    IsKept: bool = False
    KeptAt: str = ""
    PartOf: str = ""


class ListedMember(Struct, frozen=True, kw_only=True):
    """A member of a replication group, such as `shop_db.2`. IsMissing: its home lacks a volume."""

    Name: str
    Home: str
    Volumes: list[str]
    IsMissing: bool = False


class ListedStandby(Struct, frozen=True, kw_only=True):
    """The standby copy of a volume. All fields are empty if no label asks for one.

    Time:     the copy has all that was written before this time; "" until it is complete.
    Problem:  the reason of its finding in `skep status`, such as `standby-late`.
    """

    Node: str = ""
    Time: str = ""
    Problem: str = ""


class ListedVolume(Struct, frozen=True, kw_only=True):
    """A named volume of the cluster. Nodes are given by name.

    Home:           the node to which a claim pins it; "" without a claim.
    Nodes:          the nodes that have it. With a home, that is only the home, unless it is lost.
    Size:           the sum over `Nodes`; None if one of them has not given a size.
    LastBackup:     the time of the last good backup; "" if there is none.
    LastProven:     the end of the last successful trial restore; "" if there is none.
    IsFilesOnly:    that trial has run neither a service nor a query.
    BackupProblem:  the reason of its finding in `skep status`, such as `backup-late`.
    IsUncleaned:    it is a copy of another stack's data whose cleaning has yet to succeed.
    Members:        set if the row stands for the volumes of a replication group. It then has the
                    nodes and the copies of all members, and the size of the largest one's data.
    """

    Name: str
    Stack: str = ""
    Home: str = ""
    Nodes: list[str] = field(default_factory=list)
    Size: int | None = None
    Services: list[str] = field(default_factory=list)
    Copies: list[ListedCopy] = field(default_factory=list)
    LastBackup: str = ""
    BackupProblem: str = ""
    LastProven: str = ""
    IsFilesOnly: bool = False
    IsUncleaned: bool = False
    Standby: ListedStandby = field(default_factory=ListedStandby)
    Members: list[ListedMember] = field(default_factory=list)


class VolumeListing(Struct, frozen=True, kw_only=True):
    """A page of the matching volumes, their number, and the nodes that have not given sizes."""

    Items: list[ListedVolume]
    Total: int
    Failures: list[NodeFailure] = field(default_factory=list)


class CopyPruneRequest(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Which kept copies to delete.

    Volumes:    only the copies of these volumes, or the copies with these names.
    OlderThan:  only the copies that have been kept for this many nanoseconds.
    IDs:        only these copies, as a dry run has listed them.
    Force:      also a copy that may be the last data of its volume, or that an operation may need.
    """

    Volumes: list[str] = field(default_factory=list)
    OlderThan: int = 0
    IDs: list[str] | None = None
    Force: bool = False
    DryRun: bool = False


class CopyOutcome(StrEnum):
    """What a prune does with a kept copy."""

    REMOVABLE = "removable"
    """Only in a dry run."""
    REMOVED = "removed"
    SPARED = "spared"
    FAILED = "failed"


class PrunedCopy(Struct, frozen=True, kw_only=True):
    """A kept copy of `Volume`. Reason: why it is spared or has failed, or what is forced."""

    ID: str
    Volume: str
    Copy: ListedCopy
    Outcome: CopyOutcome
    Reason: str = ""


class VolumeRemoveRequest(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The volume to delete, with its copies and its home.

    Node:  only its data on this node.
    IDs:   fail unless exactly this data would be deleted, as a dry run has listed it.
    """

    Volume: str
    Node: str = ""
    IDs: list[str] | None = None
    DryRun: bool = False


class RemovedData(Struct, frozen=True, kw_only=True):
    """A volume or a copy on one node. A later volume of the same name has another `ID`."""

    ID: str
    Name: str
    Node: str
    NodeID: str
    CreatedAt: str
    Size: int | None = None


class VolumeRemoval(Struct, frozen=True, kw_only=True):
    """The data that a removal deletes. `Home` names the home that it releases, if any."""

    Volume: str
    Stack: str = ""
    Home: str = ""
    Data: list[RemovedData] = field(default_factory=list)
    HasBackups: bool = False
