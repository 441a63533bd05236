"""The leader's loop that sends rollout notifications to webhooks.

Each service has its own asyncio task, so that a slow webhook does not delay other services.
"""

from __future__ import annotations

import asyncio

import structlog

from manager.loops.controller import NEVER, run_controller
from manager.outbound.metrics_provider import MetricsProvider
from manager.rollouts.notifications.sender import NotificationSender
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import ROLLOUTS
from manager.state.core.watch import WatchFilter
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import Unavailable
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_RETRY_S = 5.0


class NotificationLoop:
    """Starts a sender for each queue of notifications."""

    def __init__(self, store: ReplicatedStore, clock: Clock, http: MetricsProvider) -> None:
        self._store = store
        self._clock = clock
        self._http = http
        self._group = asyncio.TaskGroup()
        self._sending_ids: set[str] = set()

    async def run(self) -> None:
        """Send notifications until cancelled."""
        self._group, self._sending_ids = asyncio.TaskGroup(), set()
        async with self._group:
            await run_controller(self, self._store, self._clock, WatchFilter(ROLLOUTS))

    def resync(self, view: View) -> None:
        """Start a sender for each queue."""
        for rollout in view.rollouts:
            self._start_sender(rollout.id)

    def on_event(self, event: StoreEvent) -> None:
        """Start a sender for the rollout if needed, and log any dropped notification."""
        error = event.object.notify_error
        if error and event.old is not None and error != event.old.notify_error:
            log.warning("rollout.notification_lost", service_id=event.object.id, reason=error)
        self._start_sender(event.object.id)

    async def reconcile(self) -> float:
        """Wait for the next change: the senders do the work."""
        return NEVER

    def _start_sender(self, service_id: str) -> None:
        if service_id not in self._sending_ids and self._has_queued_notifications(service_id):
            self._sending_ids.add(service_id)
            self._group.create_task(self._send(service_id))

    def _has_queued_notifications(self, service_id: str) -> bool:
        rollout = self._store.view().rollouts.get(service_id)
        return rollout is not None and bool(rollout.notifications)

    async def _send(self, service_id: str) -> None:
        while self._has_queued_notifications(service_id):
            try:
                await NotificationSender(self._store, self._clock, self._http, service_id).run()
            except Unavailable:
                await self._clock.sleep(_RETRY_S)
            except Exception:  # an error in one rollout must not affect the others
                log.exception("rollout.notification_failed", service_id=service_id)
                await self._clock.sleep(_RETRY_S)
        self._sending_ids.discard(service_id)
