"""The leader's loop that sends notifications to webhooks.

Each queue has its own asyncio task, so that a slow webhook does not delay other services.
"""

from __future__ import annotations

import asyncio
from functools import partial
from traceback import format_tb
from typing import Any, Final

import structlog
from structlog.typing import FilteringBoundLogger

from manager.loops.controller import NEVER, run_controller
from manager.outbound.credentials import read_credentials
from manager.outbound.metrics_provider import MetricsProvider
from manager.rollouts.notifications.core.labels import parse_webhook_secret
from manager.rollouts.notifications.core.outbox import ROLLOUT_OUTBOX, Outbox, PendingNotification
from manager.rollouts.notifications.core.queue import choose_format
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.watch import WatchFilter
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import SkepError, Unavailable
from skep.process.backoff import Backoff
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_RETRY_S = 5.0

MAX_ATTEMPTS: Final = 8
_BACKOFF: Final = Backoff(initial_s=1.0, max_s=60.0)
_DETAILS_POLLS: Final = 10
_DETAILS_POLL_S: Final = 0.1


class NotificationLoop:
    """Runs one sender per object with queued notifications; `_sending_ids` tracks the objects."""

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        webhook_client: MetricsProvider,
        outbox: Outbox[Any] = ROLLOUT_OUTBOX,
    ) -> None:
        self._store = store
        self._clock = clock
        self._webhook_client = webhook_client
        self._outbox = outbox
        self._group = asyncio.TaskGroup()
        self._sending_ids: set[str] = set()

    async def run(self) -> None:
        """Send notifications until cancelled."""
        self._group, self._sending_ids = asyncio.TaskGroup(), set()
        async with self._group:
            await run_controller(self, self._store, self._clock, WatchFilter(self._outbox.table))

    def resync(self, view: View) -> None:
        """Start a sender for each queue."""
        for item in view.rows(self._outbox.table):
            self._start_sender(item.id)

    def on_event(self, event: StoreEvent) -> None:
        """Start a sender for the object if needed, and log any dropped notification."""
        object_id, error = event.object.id, self._outbox.get_error(event.object)
        if error and event.old is not None and error != self._outbox.get_error(event.old):
            self._bind_log(object_id).warning(self._name_event("lost"), reason=error)
        self._start_sender(object_id)

    async def reconcile(self) -> float:
        """Wait for the next change: the senders do the work."""
        return NEVER

    def _start_sender(self, object_id: str) -> None:
        if object_id not in self._sending_ids and self._find_next(object_id) is not None:
            self._sending_ids.add(object_id)
            self._group.create_task(self._drain(object_id))

    def _find_next(self, object_id: str) -> PendingNotification | None:
        item = self._store.view().rows(self._outbox.table).get(object_id)
        return None if item is None else self._outbox.find_next(item)

    async def _drain(self, object_id: str) -> None:
        while (notification := self._find_next(object_id)) is not None:
            try:
                await self._wait_for_details(notification)
                error = await self._deliver(object_id, notification)
                await self._finish(notification, error)
            except Unavailable:
                await self._clock.sleep(_RETRY_S)
            except Exception:  # an error in one queue must not affect the others
                self._bind_log(object_id).exception(self._name_event("failed"))
                await self._clock.sleep(_RETRY_S)
        self._sending_ids.discard(object_id)

    async def _wait_for_details(self, notification: PendingNotification) -> None:
        for _ in range(_DETAILS_POLLS):
            if notification.is_complete(self._store.view()):
                return
            await self._clock.sleep(_DETAILS_POLL_S)

    async def _deliver(self, object_id: str, notification: PendingNotification) -> str:
        """Send a notification with retries; return the last error, or "" on success."""
        event_log = self._bind_log(object_id).bind(state=notification.state)
        for attempt in range(1, MAX_ATTEMPTS + 1):
            try:
                await self._send(notification)
            except SkepError as error:
                reason = error.message
                if not isinstance(error, Unavailable) or attempt == MAX_ATTEMPTS:
                    break
                event_log.info(self._name_event("delayed"), attempt=attempt, reason=reason)
                await self._clock.sleep(_BACKOFF.delay_s(attempt, random=0))
            except Exception as error:  # one notification must not block the queue
                # Do not log the message: it may contain the URL, which is often a credential.
                event_log.error(self._name_event("broke"), traceback=format_tb(error.__traceback__))
                reason = f"internal error: {type(error).__name__}"
                break
            else:
                return ""
        return reason

    async def _send(self, notification: PendingNotification) -> None:
        """Make one attempt. Labels are read each time, so that retries pick up corrections."""
        view, receiver = self._store.view(), self._outbox.receiver
        if (labels := notification.find_labels(view)) is None:
            return
        # Parsing may raise, because older releases stored the labels without validation.
        address, secret = receiver.address.parse(labels), receiver.secret.parse(labels)
        format_name = receiver.format.parse(labels) if receiver.format.is_set(labels) else ""
        parse = partial(parse_webhook_secret, receiver, labels=labels)
        credentials = read_credentials(view, labels, secret, parse)
        address = credentials.url or address
        body = notification.render(view, choose_format(format_name, address))
        await self._webhook_client.notify(address, body, credentials)

    async def _finish(self, notification: PendingNotification, error: str) -> None:
        await self._store.update(lambda tx: notification.finish(tx, error))

    def _bind_log(self, object_id: str) -> FilteringBoundLogger:
        bound: FilteringBoundLogger = log.bind(**{self._outbox.id_key: object_id})
        return bound

    def _name_event(self, outcome: str) -> str:
        return f"{self._outbox.table.kind}.notification_{outcome}"
