"""Keep the leader's index of needed images up to date."""

from __future__ import annotations

from collections.abc import Callable

from manager.images.core.needed import NeededImages, list_source_ids
from manager.loops.controller import isolate, run_controller
from manager.loops.delay_queue import DelayQueue
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import REVISIONS, ROLLOUTS, SERVICES, STACK_REVISIONS
from manager.state.core.watch import WatchFilter
from manager.state.objects.service import Revision
from manager.state.replicated_store import ReplicatedStore
from skep.process.clock import Clock
from skep.process.time_slice import TimeSlice


class NeededLoop:
    """Follows services and stacks. `on_change` gets the digests whose uses have changed.

    is_complete:  `needed` has been read in full; until then, it may lack an image.
    """

    def __init__(
        self, store: ReplicatedStore, clock: Clock, on_change: Callable[[set[str]], None]
    ) -> None:
        self.needed = NeededImages()
        self.is_complete = False
        self._store = store
        self._clock = clock
        self._on_change = on_change
        self._queue = DelayQueue()
        self._unread_ids: set[str] = set()
        self._changed_digests: set[str] = set()

    async def run(self) -> None:
        """Follow the store until cancelled."""
        await self._store.read_current()  # a new leader's view may lack a service
        tables = SERVICES, REVISIONS, ROLLOUTS, STACK_REVISIONS
        await run_controller(self, self._store, self._clock, *(WatchFilter(t) for t in tables))

    def resync(self, view: View) -> None:
        """Enqueue all services and revisions of stacks."""
        self.is_complete = False
        self._unread_ids = {*list_source_ids(view), *self.needed.source_ids}
        for source_id in self._unread_ids:
            self._queue.add(source_id)

    def on_event(self, event: StoreEvent) -> None:
        """Enqueue the changed service or revision. A rollout has the id of its service."""
        item = event.object
        self._queue.add(item.service_id if isinstance(item, Revision) else item.id)

    async def reconcile(self) -> float:
        """Read the objects that are due, for one time slice."""
        view, now_s = self._store.view(), self._clock.now_s
        time_slice = TimeSlice(now_s=now_s)
        for source_id in self._queue.iter_due(now_s()):
            self._unread_ids.discard(source_id)
            with isolate("service", source_id):
                uses = self.needed.update(view, source_id)
                self._changed_digests.update(use.grant.Digest for use in uses)
            if time_slice.is_over():
                return 0.0
        # Only now, because an image may have passed from one of these objects to another.
        if not self._unread_ids and (self._changed_digests or not self.is_complete):
            self.is_complete = True
            digests, self._changed_digests = self._changed_digests, set()
            self._on_change(digests)
        return self._queue.delay_s(now_s())
