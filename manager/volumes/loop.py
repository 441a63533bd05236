"""The leader's loop for cluster volumes: create, attach, detach and delete their storage."""

from __future__ import annotations

import asyncio
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final, Protocol

import structlog

from manager.loops.controller import NEVER, run_controller
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from manager.state.core.tables import NODES, VOLUMES
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.volume import CsiCall, Volume
from manager.state.replicated_store import ReplicatedStore
from manager.volumes.core import calls
from manager.volumes.core.publications import abandon, read_secrets
from skep.api.errors import SkepError
from skep.api.ids import new_object_id
from skep.process.backoff import Backoff
from skep.process.clock import Clock
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

_BACKOFF: Final = Backoff(initial_s=0.5, max_s=30.0)
_MAX_CALLS_PER_PLUGIN: Final = 16
_STORE_RETRY_S: Final = 1.0


class ControllerPlugin(Protocol):
    """The controller service of a CSI plugin."""

    async def call(
        self, call: CsiCall, volume: Volume, secrets: dict[str, str], timeout_s: float
    ) -> calls.CsiResult:
        """Call the plugin. Failures are returned in the result, not raised."""
        ...


ConnectController = Callable[[str], Awaitable[ControllerPlugin]]


class VolumeLoop:
    """Runs one worker for each volume that has work, so that no volume waits for another."""

    def __init__(self, store: ReplicatedStore, clock: Clock, connect: ConnectController) -> None:
        self._store = store
        self._clock = clock
        self._connect = connect
        self._group = asyncio.TaskGroup()
        self._wakeups: dict[str, asyncio.Event] = {}
        self._semaphores: dict[str, asyncio.Semaphore] = defaultdict(
            partial(asyncio.Semaphore, _MAX_CALLS_PER_PLUGIN)
        )

    async def run(self) -> None:
        """Reconcile all volumes until cancelled."""
        removals = WatchFilter(NODES, actions=frozenset({Action.REMOVE}))
        async with self._group:
            await run_controller(self, self._store, self._clock, WatchFilter(VOLUMES), removals)

    def resync(self, view: View) -> None:
        """Check every volume."""
        for volume in view.volumes:
            self._wake(volume.id)

    def on_event(self, event: StoreEvent) -> None:
        """Check a changed volume, or the volumes of a removed node."""
        if isinstance(event.object, Volume):
            self._wake(event.object.id)
        else:
            for volume in self._store.view().volumes.by(node=event.object.id):
                self._wake(volume.id)

    async def reconcile(self) -> float:
        """Do nothing: the per-volume workers reconcile the volumes."""
        return NEVER

    def _wake(self, volume_id: str) -> None:
        if volume_id not in self._wakeups:
            self._wakeups[volume_id] = asyncio.Event()
            self._group.create_task(self._run_worker(volume_id), name=f"volume:{volume_id}")
        self._wakeups[volume_id].set()

    async def _run_worker(self, volume_id: str) -> None:
        worker = _VolumeWorker(self._store, self._clock, self._connect, volume_id)
        wakeup = self._wakeups[volume_id]
        while volume := self._store.view().volumes.get(volume_id):
            wakeup.clear()
            try:
                delay_s = await worker.step(volume, self._semaphores[volume.driver.Name])
            except SkepError as error:
                log.info("volume.not_stored", volume=volume.name, error=error.message)
                delay_s = _STORE_RETRY_S
            if delay_s == NEVER:
                break
            if delay_s > 0:
                await wait_first(wakeup.wait(), self._clock.sleep(delay_s))
        del self._wakeups[volume_id]


class _VolumeWorker:
    """Makes one volume's calls, one at a time."""

    def __init__(
        self, store: ReplicatedStore, clock: Clock, connect: ConnectController, volume_id: str
    ) -> None:
        self._store = store
        self._clock = clock
        self._connect = connect
        self._volume_id = volume_id
        self._failures: Counter[CsiCall] = Counter()
        self._retry_at_s: dict[CsiCall, float] = {}
        self._open_call_id, self._expiry_s = "", NEVER

    async def step(self, volume: Volume, semaphore: asyncio.Semaphore) -> float:
        """Perform the next action that is due; return the delay until the following action."""
        now_s = self._clock.now_s()
        self._track_open_call(volume)
        due_s = {call: self._retry_at_s.get(call, 0.0) for call in calls.list_calls(volume)}
        nodes = self._store.view().nodes
        if now_s >= self._expiry_s:
            await self._commit(partial(calls.expire, call_id=self._open_call_id))
        elif calls.is_deleted(volume) or abandon(volume, nodes, is_confirmed=False) != volume:
            await self._commit(lambda unchanged: unchanged)
        elif due_s and min(due_s.values()) <= now_s:
            call = min(due_s, key=due_s.__getitem__)
            async with semaphore:
                error = await self._call(volume.driver.Name, call)
            self._schedule_retry(volume, call, error)
        else:
            return min([self._expiry_s, *due_s.values()]) - now_s
        return 0.0

    def _track_open_call(self, volume: Volume) -> None:
        """Start the expiry timer when this leader first sees an open call."""
        if volume.open_call is None:
            self._open_call_id, self._expiry_s = "", NEVER
        elif volume.open_call.id != self._open_call_id:
            self._open_call_id = volume.open_call.id
            self._expiry_s = self._clock.now_s() + calls.CALL_EXPIRY_S

    async def _call(self, driver: str, call: CsiCall) -> str:
        """Record a call in Raft, make it, and store its result; return its error."""
        try:
            plugin = await self._connect(driver)
        except SkepError as error:
            await self._commit(partial(calls.with_error, call=call, error=error.message))
            return error.message
        call_id, deadline_s = new_object_id(), self._clock.now_s() + calls.CALL_TIMEOUT_S
        volume = await self._commit(partial(calls.begin, call=call, call_id=call_id))
        if volume is None or not calls.is_open(volume, call_id):
            return ""
        self._track_open_call(volume)
        secrets = read_secrets(self._store.view(), volume)
        result = await plugin.call(call, volume, secrets, deadline_s - self._clock.now_s())
        await self._commit(partial(calls.finish, call_id=call_id, result=result))
        return result.error

    def _schedule_retry(self, volume: Volume, call: CsiCall, error: str) -> None:
        if not error:
            del self._failures[call]
            return
        log.warning("volume.call_failed", volume=volume.name, node_id=call.node_id, error=error)
        self._failures[call] += 1
        self._retry_at_s[call] = self._clock.now_s() + _BACKOFF.delay_s(self._failures[call], 0)

    async def _commit(self, transition: Callable[[Volume], Volume]) -> Volume | None:
        """Commit a transition and any follow-ups that need no CSI call; return the volume."""

        def change(tx: Transaction) -> Volume | None:
            if (stored := tx.volumes.get(self._volume_id)) is None:
                return None
            volume = abandon(transition(stored), tx.nodes, is_confirmed=False)
            if calls.is_deleted(volume):
                tx.volumes.remove(volume.id)
            elif volume != stored:
                tx.volumes.update(volume)
            return volume

        return await self._store.update(change)
