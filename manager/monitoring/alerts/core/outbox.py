"""Offer each queue's next request to the sender, and record its result."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.monitoring.alerts.core.webhooks import find_labels
from manager.reporting.finding import FindingSubject
from manager.rollouts.notifications.core.labels import Format
from manager.rollouts.notifications.core.outbox import Outbox, PendingNotification
from manager.rollouts.notifications.core.queue import render_for_slack
from manager.state.core.query import View
from manager.state.core.tables import ALERT_QUEUES
from manager.state.core.transaction import Transaction
from manager.state.objects.alert import AlertEvent, AlertEventType, AlertQueue
from manager.state.objects.meta import derive_id
from skep.api.labels.table.notifications import ALERT_RECEIVER
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.process.printable import sanitize_line
from skep.process.times import to_api_time

_MAX_EVENTS_IN_TEXT: Final = 20


def check_deliveries(view: View, *, has_cluster_wide_access: bool) -> Iterator[Finding]:
    """Report the webhooks whose last request has failed."""
    for queue in view.unfiltered.alert_queues:
        service = view.services.get(queue.service_id)
        if queue.error and (service is not None or has_cluster_wide_access):
            subject = ("cluster", "") if service is None else ("service", service.spec.Name)
            message = f"notifications do not reach its webhook: {queue.error}"
            command = f"skep help labels {ALERT_RECEIVER.address}"
            yield FindingSubject(*subject).report(
                FindingLevel.WARNING, "notification-failed", message, command
            )


def _find_next(queue: AlertQueue) -> PendingNotification | None:
    if queue.failed_ns or not queue.batch:
        return None
    return PendingNotification(
        state=queue.batch[0].type.value,
        find_labels=partial(find_labels, queue.service_id),
        render=lambda _, body_format: _render(queue, body_format),
        finish=partial(_finish, queue),
    )


def _finish(sent: AlertQueue, tx: Transaction, error: str) -> None:
    queue = tx.alert_queues.get(sent.id)
    if queue is None or queue.batch != sent.batch:
        return
    if error:
        tx.alert_queues.update(replace(queue, error=sanitize_line(error), failed_ns=tx.now_ns))
    elif find_labels(sent.service_id, tx) is None:
        # Nothing was sent. Another service with the same labels may take the queue over.
        tx.alert_queues.update(replace(queue, failed_ns=tx.now_ns))
    else:
        tx.alert_queues.update(replace(queue, batch=[], batch_dropped=0, error=""))


def _render(queue: AlertQueue, body_format: Format) -> dict[str, object]:
    lines = [line for event in queue.batch[:_MAX_EVENTS_IN_TEXT] for line in _describe(event)]
    if (more_count := len(queue.batch) - _MAX_EVENTS_IN_TEXT) > 0:
        lines.append(f"and {more_count} more: see `skep status`")
    if queue.batch_dropped:
        lines.append(f"{queue.batch_dropped} earlier notifications could not be delivered")
    if body_format is Format.SLACK:
        return render_for_slack(lines)
    return {
        "ID": _hash(queue.id, queue.batches_ns[-1]),
        "Message": "\n".join(lines),
        "Dropped": queue.batch_dropped,
        "Notifications": [*map(_render_event, queue.batch)],
    }


def _render_event(event: AlertEvent) -> dict[str, object]:
    alert = event.alert
    return {
        "Event": event.type.value,
        "Problem": _hash(alert.key, alert.since_ns),
        "Time": to_api_time(event.time_ns),
        "Since": to_api_time(alert.since_ns),
        "Kind": alert.kind,
        "Name": alert.name,
        "Level": alert.level,
        "Reason": alert.reason,
        "Message": alert.message,
        "After": alert.after,
        "Command": alert.command,
    }


def _describe(event: AlertEvent) -> Iterator[str]:
    alert = event.alert
    subject = f"{alert.kind} {alert.name}".strip()
    if event.type is AlertEventType.RESOLVED:
        yield f"resolved: {subject}: the problem `{alert.reason}` has ended"
        return
    yield f"{alert.level}: {subject}: {alert.message}"
    if alert.after:
        yield f"after {alert.after}"
    yield f"$ {alert.command}"


def _hash(name: str, time_ns: int) -> str:
    return derive_id(f"{name}/{time_ns}")


ALERT_OUTBOX: Final = Outbox(
    table=ALERT_QUEUES,
    receiver=ALERT_RECEIVER,
    id_key="webhook_id",
    find_next=_find_next,
    get_error=lambda queue: queue.error,
)
