"""Volume operations: moves, backups and restores, and the upkeep of their repositories."""

from __future__ import annotations

from typing import Final

from msgspec import Struct, field

from manager.state.objects.backup import GoodBackup
from manager.state.objects.major_upgrade import MajorUpgrade
from manager.state.objects.meta import StoredObject
from manager.state.objects.restore import CopyOrigin, GroupRestore, Restore
from manager.state.objects.trial import Trial
from skep.api.types.data.volume_operations import VolumeOperationKind, VolumeOperationPhase
from skep.api.types.data.volume_steps import VolumeDefinition
from skep.api.types.nodes import DrainRequest

STALL_MINUTES: Final = 10
UPGRADE: Final = "upgrade"


class Cleanup(Struct, frozen=True, kw_only=True):
    """Work that an operation leaves on a node, which may be down.

    volume:  the outdated copy to retire; "" to discard the operation's staging volumes.
    """

    node_id: str
    volume: str = ""


class BackupParameters(Struct, frozen=True, kw_only=True):
    """How a backup reads one of its volumes, and the result.

    service_name, slot:  the task that runs the commands; slot 0 stands for any.
    time_ns:             the time of the snapshot that a node may have written already.
    is_live:             the backup stops tasks only for other volumes, so this one may be in use.
    """

    service_name: str = ""
    slot: int = 0
    dump: str = ""
    before: str = ""
    after: str = ""
    time_ns: int = 0
    result: GoodBackup | None = None
    is_live: bool = False

    @property
    def has_commands(self) -> bool:
        """Whether the volume's backup runs commands in a task."""
        return bool(self.dump or self.before or self.after)


class VolumeOperation(StoredObject, frozen=True, kw_only=True):
    """A move, a backup or a restore. It is stored before any node takes a step of it.

    owner:           the stack of its volumes; "" for an operation of the whole cluster.
    former_scope_id: the scope in which it has run, after `owner` has left that scope.
    volumes:         the volumes that it works on. A volume has one active operation at a time.
    claim_ids:       the claims whose tasks it stops, and which it gives to the target node.
    source_node_id:  the node that has the data, if any.
    target_node_id:  the node that gets the data; "" if the data stays as it is.
    sequence:        orders the operations, so that a node can recognize an outdated step.
    is_irreversible: a node may have replaced the data, so the operation can only go forward.
    is_for_deploy:   a deploy waits for it, and will replace any rollout that is in progress.
    is_stalled:      neither its phase nor its count of bytes has changed for `STALL_MINUTES`.
    message:         what it does or waits for; once it has ended, its result or its error.
    output:          the last lines of a label's command that has failed.
    copied:          the volumes of a move, once its final pass is done.
    stopped_ns:      when it began to stop the tasks.
    repository:      the name of the secret of the repository that it uses, if any.
    backup:          the parameters of a backup's first volume; `other_backups` has the rest.
    reads_all_data:  a check reads all of the repository's data, not only the next part.
    rollback_cause:  why it returns to the old data; "" while it goes forward.
    accepts_size:    a backup counts as full, even if it has shrunk.
    trial:           set in a trial, whose volumes are only in `restore`, since it holds none.
    origin:          set in a data copy, whose new volumes are in `restore`.
    upgrade:         set in a restore that takes a database to a new major version.
    forgotten_ids:   the snapshots that a prune deletes, instead of the expired ones.
    drains:          by node id, the drains that wait for this move.
    """

    kind: VolumeOperationKind = VolumeOperationKind.MOVE
    phase: VolumeOperationPhase = VolumeOperationPhase.PREPARING
    owner: str = ""
    former_scope_id: str = ""
    volumes: list[str] = field(default_factory=list)
    claim_ids: list[str] = field(default_factory=list)
    source_node_id: str = ""
    target_node_id: str = ""
    sequence: int = 0
    is_irreversible: bool = False
    is_for_deploy: bool = False
    is_cancelled: bool = False
    is_stalled: bool = False
    message: str = ""
    notes: list[str] = field(default_factory=list)
    output: list[str] = field(default_factory=list)
    stopped_ns: int = 0
    copied: list[VolumeDefinition] = field(default_factory=list)
    cleanups: list[Cleanup] = field(default_factory=list)
    repository: str = ""
    backup: BackupParameters | None = None
    other_backups: list[BackupParameters] = field(default_factory=list)
    reads_all_data: bool = False
    forgotten_ids: list[str] = field(default_factory=list)
    restore: Restore | None = None
    rollback_cause: str = ""
    drains: dict[str, DrainRequest] = field(default_factory=dict)
    accepts_size: bool = False
    trial: Trial | None = None
    origin: CopyOrigin | None = None
    upgrade: MajorUpgrade | None = None

    @property
    def is_active(self) -> bool:
        """Whether the operation has yet to end."""
        return not self.phase.is_final

    @property
    def procedure(self) -> str:
        """Its kind, except for an upgrade, which all but its driver treat as a restore."""
        return UPGRADE if self.upgrade else self.kind

    @property
    def holds_claims(self) -> bool:
        """Whether the tasks of its claims may not run now."""
        holding = VolumeOperationPhase.STOPPING, VolumeOperationPhase.FINISHING
        return bool(self.claim_ids) and self.phase in holding

    @property
    def group(self) -> GroupRestore | None:
        """The members of a replication group that a restore works on."""
        return self.restore.group if self.restore else None

    @property
    def is_clone(self) -> bool:
        """Whether it only lets members clone, while the rest of their group keeps the data."""
        return self.group is not None and not self.group.is_whole

    @property
    def target_node_ids(self) -> list[str]:
        """The nodes that get data. Only the restore of a replication group has several."""
        homes = self.group.homes.values() if self.group else ()
        return [*filter(None, dict.fromkeys([self.target_node_id, *homes]))]

    @property
    def backups(self) -> dict[str, BackupParameters]:
        """The parameters of a backup, by volume."""
        if self.backup is None:
            return {}
        return dict(zip(self.volumes, [self.backup, *self.other_backups], strict=True))

    @property
    def is_backed_up(self) -> bool:
        """Whether a backup has written the snapshots of all its volumes."""
        return self.backup is not None and all(part.result for part in self.backups.values())

    @property
    def takes_standby_copy(self) -> bool:
        """Whether it restores a volume from its standby copy."""
        return self.restore is not None and any(v.standby for v in self.restore.volumes)

    @property
    def repositories(self) -> list[str]:
        """The secrets of the repositories that it uses."""
        volumes = self.restore.volumes if self.restore else []
        restored = [v.repository for v in volumes if not (self.trial and v.is_staged)]
        return [name for name in dict.fromkeys([self.repository, *restored]) if name]

    @property
    def subjects(self) -> list[str]:
        """The volumes that it is about."""
        if self.group is not None and self.group.subjects:
            return self.group.subjects
        if self.trial is None or self.restore is None:
            return self.volumes
        return [volume.name for volume in self.restore.volumes]

    @property
    def noun(self) -> str:
        """The user's word for it. An upgrade and a data copy are stored as restores."""
        if self.upgrade is not None:
            return UPGRADE
        return self.kind.value if self.origin is None else "copy"

    @property
    def title(self) -> str:
        """A name for messages, such as `move of shop_rows`."""
        is_upkeep = self.kind in (VolumeOperationKind.CHECK, VolumeOperationKind.PRUNE)
        subject = self.repository if is_upkeep else ", ".join(self.subjects)
        if self.upgrade is not None:
            return f"{UPGRADE} of {self.upgrade.plan.service}"
        if self.origin is not None:
            return f"copy to {subject}"
        return f"{self.kind} of {subject}" if subject else self.kind.value
