"""Alerts: the problems of `skep status` about which a webhook is notified."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct, field

from manager.state.objects.meta import StoredObject


class Alert(Struct, frozen=True, kw_only=True, gc=False):
    """An ongoing problem, with the fields of its finding when it began or became an error.

    key:           identifies the problem for as long as it lasts, even if its reason changes.
    is_recurring:  the same problem ended twice shortly before this one began.
    """

    key: str
    kind: str
    name: str
    level: str
    reason: str
    message: str
    command: str
    after: str = ""
    since_ns: int
    is_recurring: bool = False


class AlertEventType(StrEnum):
    """What has happened to an alert."""

    PROBLEM = "problem"
    ESCALATED = "escalated"
    RESOLVED = "resolved"


class AlertEvent(Struct, frozen=True, gc=False):
    """One notification: a change of an alert."""

    type: AlertEventType
    alert: Alert
    time_ns: int


class AlertQueue(StoredObject, frozen=True, kw_only=True):
    """One webhook's open alerts and undelivered notifications.

    service_id:  a service whose labels configure the webhook; "" for the swarm's.
    ended_ns:    the last ends of each recent problem, by key.
    waiting:     the notifications that are in no request yet, oldest first.
    batch:       the notifications of the request in progress, which is the last in `batches_ns`.
    batches_ns:  when the recent requests began, for the rate limit.
    dropped:     the number of notifications given up since the last request began.
    batch_dropped:  that number, as the request in progress reports it.
    error:       why the last request was not delivered.
    failed_ns:   when that request failed; 0 once it is due again.
    """

    service_id: str = ""
    alerts: list[Alert] = field(default_factory=list)
    ended_ns: dict[str, list[int]] = field(default_factory=dict)
    waiting: list[AlertEvent] = field(default_factory=list)
    batch: list[AlertEvent] = field(default_factory=list)
    batches_ns: list[int] = field(default_factory=list)
    dropped: int = 0
    batch_dropped: int = 0
    error: str = ""
    failed_ns: int = 0
