"""Restic repositories in memory, and the steps that nodes take on them."""

from __future__ import annotations

import asyncio
from collections import Counter
from dataclasses import dataclass, field
from itertools import count

import msgspec

from skep.api.types.data.volume_steps import (
    BackUpVolume,
    BackUpVolumes,
    CheckRepository,
    ForgetSnapshots,
    ListSnapshots,
    OpenRepository,
    PartialSnapshots,
    RepositoryInfo,
    Snapshot,
    StepDone,
    StepEvent,
)

HANGING_DUMP = "sleep infinity"


@dataclass
class FakeRepository:
    """A repository with its complete snapshots."""

    id: str
    snapshots: list[Snapshot] = field(default_factory=list)


class FakeRepositories:
    """Each step takes `step_s`, and its response `response_s` more.

    errors:    the error of each type of step that is to fail.
    overlaps:  the steps that restic would have refused, or that would have harmed a repository.
    """

    def __init__(self) -> None:
        self.by_address: dict[str, FakeRepository] = {}
        self.steps: list[tuple[str, object]] = []
        self.errors: dict[type, str] = {}
        self.overlaps: list[object] = []
        self.listing_problem = ""
        self.step_s = 1.0
        self.response_s = 0.0
        self.size_bytes = 100
        self.most_backups_on_a_node = 0
        self.on_step = lambda _: None
        self._running: list[tuple[str, object]] = []
        self._numbers = count(1)

    @property
    def snapshots(self) -> list[Snapshot]:
        return [s for repository in self.by_address.values() for s in repository.snapshots]

    def list_steps(self, kind: type) -> list:
        return [step for _, step in self.steps if isinstance(step, kind)]

    async def take_step(self, node_id: str, step) -> StepEvent:
        self.steps.append((node_id, step))
        if isinstance(step, BackUpVolumes):
            events = [await self.take_step(node_id, part) for part in step.Steps]
            result = msgspec.Raw(msgspec.json.encode([event.Result for event in events]))
            return next((event for event in events if event.Error), StepEvent(Result=result))
        self.on_step(step)
        others = [s for _, s in self._running if s.Repository.Address == step.Repository.Address]
        if others and any(map(self._is_exclusive, [step, *others])):
            self.overlaps.append(step)
        self._running.append((node_id, step))
        backups = Counter(node for node, s in self._running if isinstance(s, BackUpVolume))
        self.most_backups_on_a_node = max([self.most_backups_on_a_node, *backups.values()])
        try:
            await asyncio.sleep(self.step_s)
            if isinstance(step, BackUpVolume) and step.Dump == HANGING_DUMP:
                await asyncio.Event().wait()
            event = self._finish(step)
        finally:
            self._running.remove((node_id, step))
        await asyncio.sleep(self.response_s)
        return event

    def _is_exclusive(self, step) -> bool:
        if isinstance(step, OpenRepository):
            return step.MayCreate and step.Repository.Address not in self.by_address
        return isinstance(step, ForgetSnapshots | CheckRepository)

    def _finish(self, step) -> StepEvent:
        access = step.Repository
        if error := self.errors.get(type(step)):
            return StepEvent(Error=error)
        if isinstance(step, ListSnapshots) and self.listing_problem and not step.MayBePartial:
            return StepEvent(Error=self.listing_problem)
        if isinstance(step, OpenRepository) and step.MayCreate and not access.ID:
            self.by_address.setdefault(access.Address, FakeRepository(self._new_id()))
        repository = self.by_address.get(access.Address)
        if repository is None or access.ID not in ("", repository.id):
            return StepEvent(Error="the repository is missing")
        return StepEvent(Result=msgspec.Raw(msgspec.json.encode(self._apply(repository, step))))

    def _apply(self, repository: FakeRepository, step) -> object:
        match step:
            case OpenRepository():
                return RepositoryInfo(repository.id)
            case ListSnapshots():
                listed = [s for s in repository.snapshots if step.Volume in ("", s.Volume)]
                problem = self.listing_problem
                return PartialSnapshots(listed, problem) if problem else listed
            case ForgetSnapshots():
                repository.snapshots = [s for s in repository.snapshots if s.ID not in step.IDs]
            case BackUpVolume():
                snapshot = Snapshot(
                    ID=self._new_id(), Time=step.Time, Volume=step.Volume, Owner=step.Owner,
                    ScopeID=step.ScopeID,
                    ClusterID=step.ClusterID, WriterID=step.WriterID, IsDump=bool(step.Dump),
                    SizeBytes=self.size_bytes, FileCount=min(self.size_bytes, 1),
                    SetID=step.SetID, SetVolumes=step.SetVolumes, Sequence=step.Sequence,
                )  # fmt: skip
                repository.snapshots += [] if step.IsWarmUp else [snapshot]
                return snapshot
        return StepDone()

    def _new_id(self) -> str:
        return f"{next(self._numbers):08x}" * 8
