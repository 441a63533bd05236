"""The parameters and the progress of a restore, which its `VolumeOperation` stores."""

from __future__ import annotations

from msgspec import Struct, field

from skep.api.types.data.volume_steps import Snapshot


class DumpLoad(Struct, frozen=True, kw_only=True):
    """A command that loads a dump, in a one-off task of a service.

    target:   the path at which the service mounts the volume.
    task_id:  "" until the dump has been fetched.
    """

    service_id: str
    slot: int
    target: str
    command: str
    task_id: str = ""
    runs_init_scripts: bool = False


class RestorePoint(Struct, frozen=True, kw_only=True):
    """The last restore of a volume. Earlier backups and copies hold the data that it replaced.

    copies_ns, backups_ns:  the times up to which kept copies and snapshots are outdated.
    outdated_id:            the volume's last good snapshot at that time.
    snapshot_id:            the source of the data; "" for a kept copy, or if it was given up.
    """

    copies_ns: int = 0
    backups_ns: int = 0
    outdated_id: str = ""
    snapshot_id: str = ""


class Fallback(Struct, frozen=True, kw_only=True):
    """The state before a restore's switch, to which a rollback returns.

    volumes:       the restored volumes that had data on the source node; none in a rollback.
    broken_slots:  the replicas that failed on that data too.
    points:        the volumes' restore points.
    """

    volumes: list[str] = field(default_factory=list)
    broken_slots: list[str] = field(default_factory=list)
    points: dict[str, RestorePoint] = field(default_factory=dict)


class StandbySource(Struct, frozen=True, kw_only=True):
    """The nth volume of a standby copy, as the source of a restore.

    name, time_ns:    the node's volume with the last complete pass, and that pass's start.
    is_sealed:        no pass can change these any more.
    left_file_count:  the files that only the old node has; None until that node has compared them.
    """

    copy_id: str
    index: int
    name: str
    time_ns: int
    is_sealed: bool = False
    left_file_count: int | None = None


class CopyOrigin(Struct, frozen=True, kw_only=True):
    """The volumes of another stack that a data copy reads, in the order of its own volumes.

    is_shared:        their files are independent, so they may change during the copy.
    omits_passwords:  the dump is the recipe's `copy_dump`.
    time_ns:          when the read began; 0 until the target node has all of its data.
    """

    stack: str
    volumes: list[str]
    is_dump: bool = False
    is_shared: bool = False
    omits_passwords: bool = False
    time_ns: int = 0


class RestoredVolume(Struct, frozen=True, kw_only=True):
    """A volume and the source of its data: a snapshot, a kept copy or a standby copy.

    repository:   the name of the repository's secret.
    may_replace:  the target node may have a volume of this name, which it then keeps as a copy.
    is_staged:    the staging volume has the complete data.
    node_id:      in a replication group, the node that gets it; otherwise the target node does.
    """

    name: str
    owner: str = ""
    labels: dict[str, str] = field(default_factory=dict)
    repository: str = ""
    snapshot: Snapshot | None = None
    copy: str = ""
    load: DumpLoad | None = None
    may_replace: bool = False
    is_staged: bool = False
    standby: StandbySource | None = None
    node_id: str = ""

    @property
    def is_empty(self) -> bool:
        """Whether it gets no data, because a member of a replication group clones into it."""
        return bool(self.node_id) and self.snapshot is None and not (self.copy or self.load)


class GroupRestore(Struct, frozen=True, kw_only=True):
    """The members of a replication group that get new volumes.

    homes:     the node of each of their claims after the switch, by the claim's id.
    is_whole:  they form a new group; otherwise they clone from the other members.
    subjects:  the volumes that stand for all others in plans and messages; none at older levels.
    """

    service_id: str
    slots: list[int]
    homes: dict[str, str]
    is_whole: bool
    subjects: list[str] = field(default_factory=list)


class Restore(Struct, frozen=True, kw_only=True):
    """The volumes of a restore.

    new_claim_ids:   the claims that the restore has created. A failure removes them.
    given_up:        the volumes and folders that leave their claims, and so start empty.
    recovered_node:  the name of the source node, if it is recovered, or was down at the start.
    is_source_lost:  the restore relies on the loss of its source node, and fails if that returns.
    is_installing:   the target node may have installed some of the volumes.
    fallback:        set when the tasks stop; None if the old data is lost.
    skips_rollback:  the user wants the restored data even if the services fail on it.
    is_takeover:     the leader has started it, and not a user.
    is_blocked:      the node has refused to install the old data of a rollback.
    """

    volumes: list[RestoredVolume] = field(default_factory=list)
    new_claim_ids: list[str] = field(default_factory=list)
    given_up: list[str] = field(default_factory=list)
    recovered_node: str = ""
    is_source_lost: bool = False
    is_installing: bool = False
    fallback: Fallback | None = None
    skips_rollback: bool = False
    is_blocked: bool = False
    is_takeover: bool = False
    group: GroupRestore | None = None
