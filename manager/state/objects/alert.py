"""Alerts: the problems of backups about which a webhook is notified."""

from __future__ import annotations

from manager.state.objects.meta import StoredObject


class Alert(StoredObject, frozen=True, kw_only=True):
    """A problem, from its start until its end has been delivered. Only with a webhook.

    kind, name, level, reason, message, command:  those of its finding, when it began.
    service_id:    the service whose labels configure the webhook; "" for the swarm's.
    is_announced:  its start has been delivered.
    ended_ns:      0 while the problem lasts.
    error:         why the last notification was not delivered.
    failed_ns:     when the delivery failed; 0 once it is due again.
    """

    kind: str = ""
    name: str = ""
    level: str = ""
    reason: str = ""
    message: str = ""
    command: str = ""
    service_id: str = ""
    is_announced: bool = False
    ended_ns: int = 0
    error: str = ""
    failed_ns: int = 0
