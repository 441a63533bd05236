"""A simulated node's volumes, and the steps that it takes on them."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field

from skep.api.errors import Conflict, NoSpaceLeft, NotFound, Unavailable
from skep.api.types.data import volume_steps as steps
from skep.api.types.data.volume_steps import KeptCopy, StepDone, build_staging_name

_TRANSFER_S = 1.5


@dataclass(eq=False)
class Files:
    """One directory of data, which keeps its identity when it is renamed.

    writes: the numbers of the acknowledged writes. is_outdated: a move has taken them elsewhere.
    """

    owner: str = ""
    writes: list[int] = field(default_factory=list)
    sequence: int = 0
    copy_of: str = ""
    staging_for: str = ""
    is_outdated: bool = False
    labels: dict[str, str] = field(default_factory=dict)
    receipt: steps.StandbyPass | None = None


class Steps:
    """The handlers of one node, with the guards and the repeatability of the real ones.

    snapshots: the cluster's repository: each snapshot and its writes, by id.
    """

    def __init__(self, agent, cluster):
        self._agent, self._cluster = agent, cluster
        self._files = agent.files
        self._offers = {}
        self.flushes = []

    def list_handlers(self):
        handlers = {
            steps.FlushTask: self._flush,
            steps.OfferVolumes: self._offer,
            steps.CopyVolumes: self._copy,
            steps.StageDump: self._stage_dump,
            steps.CreateStaging: self._create_staging,
            steps.UpdateStandbyCopy: self._update_standby_copy,
            steps.ReadStandbyCopy: self._read_standby_copy,
            steps.SeedMove: self._seed_move,
            steps.FindLeftFiles: self._find_left_files,
            steps.CheckInstall: self._check_install,
            steps.InstallVolume: self._install,
            steps.RetireVolume: self._retire,
            steps.DiscardStaging: self._discard,
            steps.OpenRepository: self._open_repository,
            steps.BackUpVolume: self._back_up,
            steps.ListSnapshots: self._list_snapshots,
            steps.FetchSnapshot: self._fetch,
        }
        return {kind: lambda _env, step, _progress: self._take(handlers, step) for kind in handlers}

    def forget_offers(self):
        self._offers.clear()

    async def _take(self, handlers, step):
        await asyncio.sleep(0.05)
        self._cluster.write_everywhere()
        if self._agent.failing_step == type(step).__name__:
            self._agent.failing_step = ""
            raise NoSpaceLeft("write a volume")
        return await handlers[type(step)](step)

    async def _flush(self, step):
        self.flushes.append(step.Command)
        return StepDone()

    async def _offer(self, step):
        for name in step.Volumes:
            self._get(name)
            if step.IsFinal:
                self._check_not_mounted(name)
        self._offers[step.OperationID] = step.PeerNodeID
        volumes = [
            steps.VolumeDefinition(
                Name=name, Owner=self._get(name).owner, Labels=self._get(name).labels
            )
            for name in step.Volumes
        ]
        ticket = self._agent.node_id.encode()
        return steps.VolumeOffer(Volumes=volumes, Port=1, Fingerprint=b"", Ticket=ticket)

    async def _copy(self, step):
        peer, is_unchanged = self._cluster.agents[step.Offer.Ticket.decode()], step.DetectsChanges
        for index, volume in enumerate(step.Offer.Volumes, step.FirstIndex):
            staging = self._stage(step.OperationID, index, volume.Owner)
            await self._fill(staging, step, volume.Name)
            is_unchanged = is_unchanged and staging.writes == peer.steps._get(volume.Name).writes
        return steps.CopyResult(TotalBytes=1, CopiedBytes=1, IsUnchanged=is_unchanged)

    async def _stage_dump(self, step):
        for container in self._agent.list_started():
            if container.spec.name == step.ContainerID:
                staging = self._stage(step.OperationID, step.Index, step.Owner)
                await self._transfer(staging, [*self._get(container.volumes[0]).writes])
                return StepDone()
        raise Conflict("the dump command cannot start")

    async def _create_staging(self, step):
        self._stage(step.OperationID, step.Index, step.Owner).writes = []
        return StepDone()

    async def _fill(self, staging, step, name):
        peer = self._cluster.agents[step.Offer.Ticket.decode()]
        if peer.steps._offers.get(step.OperationID) != self._agent.node_id:
            raise Unavailable("the offer is gone")
        await self._transfer(staging, [*peer.steps._get(name).writes])
        if peer.is_cut_off or self._agent.is_cut_off:
            raise Unavailable("the connection to the peer was lost")

    async def _update_standby_copy(self, step):
        copy_id, volumes = step.OperationID, step.Source.Offer.Volumes
        last = self._find_last_pass(copy_id, range(len(volumes)))
        receipt, side = steps.StandbyPass(Number=last.Number + 1, Time=step.Time), []
        for index, volume in enumerate(volumes):
            name = steps.build_standby_name(copy_id, receipt.side, index)
            side.append(self._files.setdefault(name, Files(volume.Owner, staging_for=copy_id)))
            side[-1].receipt = None
        for files, volume in zip(side, volumes, strict=True):
            await self._fill(files, step.Source, volume.Name)
        for files in side:
            files.receipt = receipt
        return StepDone()

    async def _read_standby_copy(self, step):
        return self._find_last_pass(step.CopyID, step.Indexes)

    def _find_last_pass(self, copy_id, indexes):
        passes = [steps.StandbyPass()]
        for side in (0, 1):
            names = (steps.build_standby_name(copy_id, side, index) for index in indexes)
            receipts = {self._files.get(name, Files()).receipt for name in names}
            passes += filter(None, receipts) if len(receipts) == 1 else ()
        return max(passes, key=lambda receipt: receipt.Number)

    async def _seed_move(self, step):
        side = 1 - self._find_last_pass(step.OperationID, range(step.VolumeCount)).side
        name = steps.build_standby_name(step.OperationID, side, step.Index)
        if files := self._files.pop(name, None):
            files.staging_for = step.MoveID
            self._files.setdefault(build_staging_name(step.MoveID, step.MoveIndex), files)
        return StepDone()

    async def _find_left_files(self, step):
        await self._fill(present := Files(), step.Source, step.Source.Offer.Volumes[0].Name)
        left = sorted({*self._get(step.KeptName).writes} - {*present.writes})
        return steps.LeftFiles(Count=len(left), Paths=[f"/{number}" for number in left])

    async def _transfer(self, staging, writes):
        """Fill a staging volume, which is incomplete meanwhile."""
        staging.writes = writes[: len(writes) // 2]
        await asyncio.sleep(_TRANSFER_S)
        staging.writes = writes

    async def _check_install(self, step):
        self._get(step.Source)
        if step.Name in self._files and not step.MayReplace:
            raise Conflict(f"a volume named {step.Name} exists by now")
        if step.IsFinal:
            self._check_not_mounted(step.Name)
        return StepDone()

    async def _install(self, step):
        name, files = step.Volume.Name, self._files
        if name not in files or files[name].sequence != step.Sequence:
            if any(f.sequence > step.Sequence for n, f in files.items() if name in (n, f.copy_of)):
                raise Conflict(f"a later operation has already replaced or moved {name}")
            source = self._get(step.Source)
            if name in files:
                self._keep(name, step)
            source.owner, source.sequence = step.Volume.Owner, step.Sequence
            source.copy_of = source.staging_for = ""
            source.labels, source.is_outdated = {**step.Volume.Labels}, False
            files[name] = files.pop(step.Source)
        return KeptCopy(step.KeptName if step.KeptName in files else "")

    async def _retire(self, step):
        current = self._files.get(step.Name)
        if step.KeptName not in self._files and current and current.sequence <= step.Sequence:
            self._keep(step.Name, step)
        return KeptCopy(step.KeptName if step.KeptName in self._files else "")

    def _keep(self, name, step):
        self._check_not_mounted(name)
        if step.KeptName in self._files:
            raise Conflict(f"a volume named {step.KeptName} already exists")
        kept = self._files[step.KeptName] = self._files.pop(name)
        kept.copy_of, kept.sequence = name, step.Sequence

    async def _discard(self, step):
        self._offers.pop(step.OperationID, None)
        for name in [n for n, f in self._files.items() if f.staging_for == step.OperationID]:
            del self._files[name]
        return StepDone()

    async def _open_repository(self, _step):
        return steps.RepositoryInfo("repository")

    async def _back_up(self, step):
        writes, snapshots = [*self._get(step.Volume).writes], self._cluster.snapshots
        if step.IsStopped:
            self._check_not_mounted(step.Volume)
        await asyncio.sleep(_TRANSFER_S)
        fields = ("Time", "Volume", "Owner", "ClusterID", "WriterID", "SetID", "SetVolumes")
        snapshot = steps.Snapshot(
            ID=f"{len(snapshots) + 1:08}".ljust(64, "0"),
            SizeBytes=len(writes),
            FileCount=len(writes),
            Sequence=step.Sequence,
            **{name: getattr(step, name) for name in fields},
        )
        if not step.IsWarmUp:
            snapshots[snapshot.ID] = snapshot, writes
        return snapshot

    async def _list_snapshots(self, step):
        snapshots = (snapshot for snapshot, _ in self._cluster.snapshots.values())
        return [snapshot for snapshot in snapshots if step.Volume in ("", snapshot.Volume)]

    async def _fetch(self, step):
        staging = self._stage(step.OperationID, step.Index, step.Owner)
        await self._transfer(staging, [*self._cluster.snapshots[step.Snapshot.ID][1]])
        return StepDone()

    def _stage(self, operation_id, index, owner):
        staging = Files(owner, staging_for=operation_id)
        return self._files.setdefault(build_staging_name(operation_id, index), staging)

    def _get(self, name):
        if name not in self._files:
            raise NotFound(f"no such volume: {name}")
        return self._files[name]

    def _check_not_mounted(self, name):
        if any(name in container.volumes for container in self._agent.list_started()):
            raise Unavailable(f"a container runs with the volume {name}")
