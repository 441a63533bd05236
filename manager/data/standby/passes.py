"""Update a standby copy at its interval, and delete an outdated one."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final, NoReturn, TypeVar

import structlog
from msgspec.structs import replace

from manager.data.backups.core.plan import find_service_container
from manager.data.core.standby_plans import STORE_INTERVAL_NS, StandbyPlan
from manager.data.operations.steps import run_step
from manager.data.standby.core.passes import (
    explain_pause,
    is_worth_storing,
    record_failure,
    record_pass,
)
from manager.services.core.backup_settings import find_backup_settings
from manager.state.core.query import View
from manager.state.objects.standby_copy import StandbyCopy
from manager.state.queries.peer_address import get_peer_address
from manager.state.replicated_store import ReplicatedStore
from manager.tunnel.tunnels import OpenStream
from skep.api.errors import Conflict, SkepError
from skep.api.types.data.volume_steps import (
    CopyVolumes,
    DiscardStaging,
    OfferVolumes,
    StageDump,
    StepDone,
    UpdateStandbyCopy,
    VolumeDefinition,
    VolumeOffer,
    VolumeStep,
    build_staging_name,
)
from skep.process.backoff import Backoff
from skep.process.clock import Clock
from skep.process.tasks import wait_first
from skep.process.times import SECOND_NS, to_api_time

log = structlog.get_logger(__name__)

T = TypeVar("T")

_POLL_S: Final = 0.5
_STORE_INTERVAL_S: Final = STORE_INTERVAL_NS / SECOND_NS
_BACKOFF: Final = Backoff(initial_s=2.0, max_s=60.0)
_TOLERATED_FAILURES: Final = 4
"""This many retries outlast the detection of a lost node, and a service's restart."""


@dataclass(frozen=True, slots=True)
class StandbyEnv:
    """The leader's access to the state and to the nodes."""

    store: ReplicatedStore
    clock: Clock
    open_stream: OpenStream

    async def step(self, view: View, node_id: str, step: VolumeStep, result_type: type[T]) -> T:
        """Run a step that the state `view` calls for. Errors: StepFailed, Unavailable, NotFound."""
        node = self.store.view().nodes.require(node_id)
        return await run_step(self.open_stream, node, step, result_type, version=view.version)

    async def offer(
        self, view: View, id_: str, home_id: str, peer_id: str, volumes: list[VolumeDefinition]
    ) -> CopyVolumes:
        """Let a peer read volumes that are in use, and return how it reaches them."""
        names, home = [volume.Name for volume in volumes], view.nodes.require(home_id)
        step = OfferVolumes(OperationID=id_, Volumes=names, PeerNodeID=peer_id, StaysInUse=True)
        host = get_peer_address(view, home)
        # The source chooses neither the names nor the owners of the volumes.
        offer = replace(await self.step(view, home_id, step, VolumeOffer), Volumes=volumes)
        return CopyVolumes(OperationID=id_, Offer=offer, PeerHost=host, PeerName=home.display_name)

    async def withdraw(self, view: View, id_: str, home_id: str) -> None:
        """End an offer, and delete its dumps, if the node answers."""
        with suppress(SkepError):
            await self.step(view, home_id, DiscardStaging(OperationID=id_), StepDone)


class _PassPaused(Conflict):
    """A pass was ended early, for a reason that `explain_pause` gives."""


class _PassRejected(Conflict):
    """The node of a copy could not take the offered data."""


class CopyUpdater:
    """Runs the passes of one copy. `get_plan` returns None once the copy needs no more."""

    def __init__(
        self, env: StandbyEnv, copy_id: str, get_plan: Callable[[], StandbyPlan | None]
    ) -> None:
        self._env = env
        self._id = copy_id
        self._get_plan = get_plan
        self._failures = 0
        self._started_s = self._retry_s = float("-inf")

    async def run(self) -> None:
        """Run each pass when it is due. Errors: Unavailable if the store takes no writes."""
        store, clock = self._env.store, self._env.clock
        copy = store.view().standby_copies.require(self._id)
        self._started_s = clock.now_s() - (store.now_ns() - copy.time_ns) / SECOND_NS
        if copy.error:
            self._failures = _TOLERATED_FAILURES
            age_s = (store.now_ns() - copy.failed_ns) / SECOND_NS
            self._retry_s = clock.now_s() + _STORE_INTERVAL_S - age_s
        while plan := self._get_plan():
            due_s = max(self._started_s + plan.interval_ns / SECOND_NS, self._retry_s)
            if clock.now_s() >= due_s and not explain_pause(store.view(), plan, self._id):
                await self._try_pass(store.view(), plan)
            await clock.sleep(_POLL_S)

    async def _try_pass(self, view: View, plan: StandbyPlan) -> None:
        env, copy = self._env, view.standby_copies.require(self._id)
        started_s, time_ns = env.clock.now_s(), env.store.now_ns()
        try:
            await wait_first(self._copy(view, plan, copy, time_ns), self._watch(plan))
        except _PassPaused:
            pass
        except SkepError as error:
            await self._count_failure(copy, error)
        else:
            self._failures, self._started_s = 0, started_s
            if is_worth_storing(copy, time_ns):
                await env.store.update(partial(record_pass, copy_id=copy.id, time_ns=time_ns))
        await env.withdraw(view, copy.id, plan.group.node_id)

    async def _copy(self, view: View, plan: StandbyPlan, copy: StandbyCopy, time_ns: int) -> None:
        env, home_id, volumes = self._env, plan.group.node_id, []
        for index, volume in enumerate(copy.volumes):
            if volume.is_dump:
                await env.step(view, home_id, _build_dump(env.store.view(), copy, index), StepDone)
            name = build_staging_name(copy.id, index) if volume.is_dump else volume.name
            volumes.append(VolumeDefinition(Name=name, Owner=volume.owner))
        source = await env.offer(view, copy.id, home_id, copy.node_id, volumes)
        step = UpdateStandbyCopy(OperationID=copy.id, Source=source, Time=to_api_time(time_ns))
        try:
            await env.step(view, copy.node_id, step, StepDone)
        except SkepError as error:
            raise _PassRejected(error.message) from error

    async def _watch(self, plan: StandbyPlan) -> NoReturn:
        while self._get_plan() and not explain_pause(self._env.store.view(), plan, self._id):
            await self._env.clock.sleep(_POLL_S)
        raise _PassPaused("the pass is paused")

    async def _count_failure(self, copy: StandbyCopy, error: SkepError) -> None:
        store = self._env.store
        log.info("volume.standby_pass_failed", copy_id=copy.id, error=error.message)
        self._failures += 1
        self._retry_s = self._env.clock.now_s() + _BACKOFF.delay_s(self._failures)
        should_store = not copy.error or store.now_ns() - copy.failed_ns >= STORE_INTERVAL_NS
        if self._failures > _TOLERATED_FAILURES and should_store:
            is_rejected = isinstance(error, _PassRejected)
            await store.update(
                lambda tx: record_failure(tx, copy.id, error.message, is_rejected=is_rejected)
            )


def _build_dump(view: View, copy: StandbyCopy, index: int) -> StageDump:
    """Return the step that dumps a volume. Errors: Conflict or Unavailable without a task."""
    volume = copy.volumes[index]
    settings = find_backup_settings(view, volume.name, volume.owner)
    name = settings.service_name
    if not (container_id := find_service_container(view, name, settings.slot, copy.dump_node_id)):
        raise Conflict(f"the dump of {volume.name} needs a task of {name}, which has no replicas")
    return StageDump(
        OperationID=copy.id,
        Index=index,
        Owner=volume.owner,
        ContainerID=container_id,
        Dump=settings.dump,
        Before=settings.before,
        After=settings.after,
    )


async def delete_copy(env: StandbyEnv, copy: StandbyCopy) -> None:
    """Delete an outdated copy on its nodes, and then its record. Errors: SkepError."""
    for node_id in (copy.node_id, copy.dump_node_id):
        if node_id in (view := env.store.view()).nodes:
            await env.step(view, node_id, DiscardStaging(OperationID=copy.id), StepDone)
    await env.store.update(lambda tx: tx.standby_copies.remove(copy.id))
