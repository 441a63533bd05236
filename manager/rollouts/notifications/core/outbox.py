"""The interface between the sender and the stored objects that queue notifications."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final, Generic

from msgspec.structs import replace

from manager.rollouts.notifications.core.labels import Format, find_webhook_labels
from manager.rollouts.notifications.core.queue import finish_notification, render
from manager.state.core.query import View
from manager.state.core.table_types import T, Table
from manager.state.core.tables import ROLLOUTS
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import Notification, Rollout
from manager.state.queries.private_texts import collect_private_texts
from manager.state.queries.releases import find_release
from skep.api.labels.table.notifications import ROLLOUT_RECEIVER, Receiver
from skep.api.private_texts import hide_quotes
from skep.api.types.deploys.rollouts import RolloutResult


@dataclass(frozen=True, kw_only=True)
class PendingNotification:
    """The next notification of an object. Its functions read the state again for each attempt.

    find_labels:  returns the labels of its webhook; None if notifications are off by now.
    finish:       dequeues it, given the last error, or "" if it was delivered.
    is_complete:  returns False while the sender should wait briefly for more details.
    """

    state: str
    find_labels: Callable[[View], Mapping[str, str] | None]
    render: Callable[[View, Format], dict[str, object]]
    finish: Callable[[Transaction, str], None]
    is_complete: Callable[[View], bool] = lambda _: True


@dataclass(frozen=True, kw_only=True)
class Outbox(Generic[T]):
    """A table whose objects each queue their notifications.

    id_key:     the key of an object's id in the log, whose events begin with the table's kind.
    get_error:  returns why the object's last undelivered notification was given up.
    """

    table: Table[T]
    receiver: Receiver
    id_key: str
    find_next: Callable[[T], PendingNotification | None]
    get_error: Callable[[T], str]


def _find_next(rollout: Rollout) -> PendingNotification | None:
    if not rollout.notifications:
        return None
    head = rollout.notifications[0]
    find_result = partial(_find_result, rollout.id, head)

    def render_head(view: View, body_format: Format) -> dict[str, object]:
        service = view.services.require(rollout.id)
        release = find_release(view, service, head.canary)
        hide = partial(hide_quotes, private_texts=collect_private_texts(view, [service]))
        if result := find_result(view):
            checks = [replace(check, Message=hide(check.Message)) for check in result.Checks]
            result = replace(result, Checks=checks)
        return render(
            body_format, service, replace(head, reason=hide(head.reason)), result, release
        )

    return PendingNotification(
        state=head.state.value,
        find_labels=partial(_find_labels, rollout.id),
        render=render_head,
        finish=lambda tx, error: finish_notification(tx, rollout.id, head, error),
        # The leader stores the final metrics just after a rollout ends.
        is_complete=lambda view: not head.state.is_final or find_result(view) is not None,
    )


def _find_labels(service_id: str, view: View) -> Mapping[str, str] | None:
    service = view.services.get(service_id)
    return None if service is None else find_webhook_labels(view, ROLLOUT_RECEIVER, service)


def _find_result(service_id: str, notification: Notification, view: View) -> RolloutResult | None:
    """Return the canary revision's result for a final notification, once it has metrics."""
    rollout = view.rollouts.get(service_id)
    results = rollout.history if rollout is not None and notification.state.is_final else []
    return next(
        (r for r in results if r.NewRevision == notification.canary and (r.Sides or r.Checks)), None
    )


ROLLOUT_OUTBOX: Final = Outbox(
    table=ROLLOUTS,
    receiver=ROLLOUT_RECEIVER,
    id_key="service_id",
    find_next=_find_next,
    get_error=lambda rollout: rollout.notify_error,
)
