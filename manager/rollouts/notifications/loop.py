"""The leader's loop that sends rollout notifications to webhooks.

Each service has its own asyncio task, so that a slow webhook does not delay other services.
"""

from __future__ import annotations

import asyncio
from functools import partial
from traceback import format_tb
from typing import Final

import structlog

from manager.loops.controller import NEVER, run_controller
from manager.outbound.credentials import read_credentials
from manager.outbound.metrics_provider import MetricsProvider
from manager.rollouts.notifications.core import labels
from manager.rollouts.notifications.core.queue import choose_format, finish_notification, render
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import ROLLOUTS
from manager.state.core.watch import WatchFilter
from manager.state.objects.rollout import Notification
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import SkepError, Unavailable
from skep.api.labels.table.notifications import NOTIFY, NOTIFY_FORMAT, NOTIFY_SECRET
from skep.api.types.rollouts import RolloutResult
from skep.process.backoff import Backoff
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_RETRY_S = 5.0

MAX_ATTEMPTS: Final = 8
_BACKOFF: Final = Backoff(initial_s=1.0, max_s=60.0)
_METRICS_POLLS: Final = 10
_METRICS_POLL_S: Final = 0.1


class NotificationLoop:
    """Runs one sender per service with queued notifications; `_sending_ids` tracks the services."""

    def __init__(
        self, store: ReplicatedStore, clock: Clock, webhook_client: MetricsProvider
    ) -> None:
        self._store = store
        self._clock = clock
        self._webhook_client = webhook_client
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
                await NotificationSender(
                    self._store, self._clock, self._webhook_client, service_id
                ).run()
            except Unavailable:
                await self._clock.sleep(_RETRY_S)
            except Exception:  # an error in one rollout must not affect the others
                log.exception("rollout.notification_failed", service_id=service_id)
                await self._clock.sleep(_RETRY_S)
        self._sending_ids.discard(service_id)


class NotificationSender:
    """Drains the notification queue of one service's rollout."""

    def __init__(
        self, store: ReplicatedStore, clock: Clock, webhook_client: MetricsProvider, service_id: str
    ) -> None:
        self._store = store
        self._clock = clock
        self._webhook_client = webhook_client
        self._service_id = service_id

    async def run(self) -> None:
        """Send until the queue is empty. Errors: Unavailable if leadership is lost."""
        while queue := self._read_queue():
            await self._wait_for_metrics(queue[0])
            error = await self._deliver(queue[0])
            await self._store.update(
                partial(
                    finish_notification, service_id=self._service_id, sent=queue[0], error=error
                )
            )

    def _read_queue(self) -> list[Notification]:
        rollout = self._store.view().rollouts.get(self._service_id)
        return [] if rollout is None else rollout.notifications

    def _find_result(self, notification: Notification) -> RolloutResult | None:
        """Return the canary revision's result for a final notification, once it has metrics."""
        rollout = self._store.view().rollouts.get(self._service_id)
        results = rollout.history if rollout is not None and notification.state.is_final else []
        return next(
            (r for r in results if r.NewRevision == notification.canary and (r.Sides or r.Checks)),
            None,
        )

    async def _wait_for_metrics(self, notification: Notification) -> None:
        """Wait briefly for the final metrics, which the leader stores just after a rollout ends."""
        for _ in range(_METRICS_POLLS):
            if not notification.state.is_final or self._find_result(notification) is not None:
                return
            await self._clock.sleep(_METRICS_POLL_S)

    async def _deliver(self, notification: Notification) -> str:
        """Send a notification with retries; return the last error, or "" on success."""
        event_log = log.bind(service_id=self._service_id, state=notification.state.value)
        for attempt in range(1, MAX_ATTEMPTS + 1):
            try:
                await self._send(notification)
            except SkepError as error:
                reason = error.message
                if not isinstance(error, Unavailable) or attempt == MAX_ATTEMPTS:
                    break
                event_log.info("rollout.notification_delayed", attempt=attempt, reason=reason)
                await self._clock.sleep(_BACKOFF.delay_s(attempt, random=0))
            except Exception as error:  # one notification must not block the queue
                # Do not log the message: it may contain the URL, which is often a credential.
                event_log.error(
                    "rollout.notification_broke", traceback=format_tb(error.__traceback__)
                )
                reason = f"internal error: {type(error).__name__}"
                break
            else:
                return ""
        return reason

    async def _send(self, notification: Notification) -> None:
        """Make one attempt. Labels are read each time, so that retries pick up corrections."""
        view = self._store.view()
        service = view.services.get(self._service_id)
        notify_labels = None if service is None else labels.find_webhook_labels(view, service)
        if service is None or notify_labels is None:
            return
        # Parsing may raise, because older releases stored the labels without validation.
        address, secret = NOTIFY.parse(notify_labels), NOTIFY_SECRET.parse(notify_labels)
        format_name = (
            NOTIFY_FORMAT.parse(notify_labels) if NOTIFY_FORMAT.is_set(notify_labels) else ""
        )
        parse = partial(labels.parse_webhook_secret, labels=notify_labels)
        credentials = read_credentials(view, notify_labels, secret, parse)
        address = credentials.url or address
        body_format = choose_format(format_name, address)
        body = render(body_format, service, notification, self._find_result(notification))
        await self._webhook_client.notify(address, body, credentials)
