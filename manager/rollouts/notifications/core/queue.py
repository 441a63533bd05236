"""The queue of webhook notifications about a service's rollout.

The queue is stored in the rollout object. The next rollout of the service inherits it.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.rollouts.notifications.core.labels import find_webhook_labels
from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import Notification, Rollout
from manager.state.objects.service import Service
from manager.state.queries.revisions import revisions_of
from manager.state.queries.rollouts import has_progressed, is_halted
from skep.process.printable import sanitize_line

MAX_QUEUED: Final = 20


def with_notification(tx: Transaction, service: Service, rollout: Rollout) -> Rollout:
    """Return the rollout to store, with a notification enqueued if it has progressed."""
    stored = tx.rollouts.get(rollout.id)
    if stored is not None:
        error = stored.notify_error if stored.canary == rollout.canary else ""
        rollout = replace(rollout, notifications=stored.notifications, notify_error=error)
        if not has_progressed(stored, rollout):
            return rollout
    if find_webhook_labels(tx, service) is None or tx.schema < FIELDS[Rollout]["notifications"]:
        return rollout
    queue = [*rollout.notifications, _build_notification(tx, rollout)]
    if len(queue) <= MAX_QUEUED:
        return replace(rollout, notifications=queue)
    # Never drop the head, which is being sent. Prefer to keep notifications of a final state.
    dropped = min(queue[1:], key=lambda queued: queued.state.is_final)
    queue.remove(dropped)
    error = f"{_describe(dropped)} was dropped: more than {MAX_QUEUED} notifications were waiting"
    return replace(rollout, notifications=queue, notify_error=error)


def finish_notification(tx: Transaction, service_id: str, sent: Notification, error: str) -> None:
    """Dequeue a notification that was delivered, or that failed permanently with `error`."""
    rollout = tx.rollouts.get(service_id)
    if rollout is None or sent not in rollout.notifications:
        return
    queue = [queued for queued in rollout.notifications if queued != sent]
    error = (
        sanitize_line(f"{_describe(sent)} was not delivered: {error}")
        if error
        else rollout.notify_error
    )
    tx.rollouts.update(replace(rollout, notifications=queue, notify_error=error))


def _describe(notification: Notification) -> str:
    return f"rollout_{notification.state} of revision {notification.canary}"


def _build_notification(tx: Transaction, rollout: Rollout) -> Notification:
    images = {
        revision.number: container.Image
        for revision in revisions_of(tx, rollout.id)
        if (container := revision.spec.TaskTemplate.ContainerSpec) is not None
    }
    return Notification(
        time_ns=tx.now_ns,
        state=rollout.state,
        is_halted=is_halted(rollout),
        step=rollout.step + 1,
        steps=len(rollout.steps),
        share=rollout.share,
        reason=rollout.reason,
        stable=rollout.stable,
        canary=rollout.canary,
        stable_image=images.get(rollout.stable, ""),
        canary_image=images.get(rollout.canary, ""),
    )
