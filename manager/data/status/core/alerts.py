"""Store the start and the end of each problem as an alert, until both have been delivered.

    problem begins ──► start is pending ──► announced ──► end is pending ──► removed
                                                      ▲
                                     problem ends ────┘

A problem that ends before its start is delivered still gets both notifications, in order.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from hashlib import sha256
from typing import Final, TypeAlias

from msgspec.structs import replace

from manager.data.status.core.problems import DataProblem, list_problems
from manager.rollouts.notifications.core.labels import (
    Format,
    find_webhook_labels,
    has_webhook_labels,
)
from manager.rollouts.notifications.core.outbox import Outbox, PendingNotification
from manager.rollouts.notifications.core.queue import render_for_slack
from manager.services.core.backup_settings import (
    group_by_volume,
    iter_labelled_mounts,
    select_own_mounts,
)
from manager.state.core.query import View
from manager.state.core.tables import ALERTS
from manager.state.core.transaction import Transaction
from manager.state.objects.alert import Alert
from skep.api.labels.table.notifications import BACKUP_RECEIVER
from skep.process.printable import sanitize_line
from skep.process.times import DAY_NS, MINUTE_NS, to_api_time

AlertChange: TypeAlias = Callable[[Transaction], object]

REDELIVERY_NS: Final = 5 * MINUTE_NS
_GIVE_UP_NS: Final = DAY_NS


def plan_alerts(view: View, now_ns: int) -> Iterator[AlertChange]:
    """Yield the changes that make the alerts match the problems."""
    problems = {
        sha256(problem.key.encode()).hexdigest()[:25]: problem
        for problem in list_problems(view, now_ns)
        if problem.is_unattended
    }
    for alert in view.alerts:
        is_outdated = alert.failed_ns and 0 < alert.ended_ns < now_ns - _GIVE_UP_NS
        if is_outdated or _find_labels(alert.service_id, view) is None:
            yield partial(_remove, alert.id)
        elif alert.id not in problems and not alert.ended_ns:
            yield partial(_update, alert.id, ended_ns=now_ns)
        elif 0 < alert.failed_ns <= now_ns - REDELIVERY_NS:
            yield partial(_update, alert.id, failed_ns=0)
    new = {id_: problem for id_, problem in problems.items() if id_ not in view.alerts}
    service_ids = _map_webhook_services(view) if new else {}
    for alert_id, problem in new.items():
        finding = problem.finding
        service_id = service_ids.get(finding.Name, "") if finding.Kind == "volume" else ""
        if _find_labels(service_id, view) is not None:
            yield partial(_create, alert_id, problem, service_id)


def _map_webhook_services(view: View) -> dict[str, str]:
    """Map each volume to the id of the service in its scope that has a webhook of its own."""
    service_ids: dict[str, str] = {}
    for volume, mounts in group_by_volume(iter_labelled_mounts(view)).items():
        for mount in select_own_mounts(view, mounts):
            service = view.services.find(name=mount.spec.Name)
            if service is not None and has_webhook_labels(BACKUP_RECEIVER, service.spec.Labels):
                service_ids.setdefault(volume, service.id)
    return service_ids


def _find_labels(service_id: str, view: View) -> Mapping[str, str] | None:
    """Return the labels of an alert's webhook; None once the object that had them has none."""
    service = view.services.get(service_id)
    if service_id and not (service and has_webhook_labels(BACKUP_RECEIVER, service.spec.Labels)):
        return None
    return find_webhook_labels(view, BACKUP_RECEIVER, service)


def _create(alert_id: str, problem: DataProblem, service_id: str, tx: Transaction) -> None:
    finding = problem.finding
    alert = Alert(
        id=alert_id,
        kind=finding.Kind,
        name=finding.Name,
        level=finding.Level.value,
        reason=finding.Reason,
        message=finding.Message,
        command=finding.Command,
        service_id=service_id,
    )
    if alert_id not in tx.alerts:
        tx.alerts.create(alert)


def _update(alert_id: str, tx: Transaction, **fields: object) -> None:
    if (alert := tx.alerts.get(alert_id)) is not None:
        tx.alerts.update(replace(alert, **fields))


def _remove(alert_id: str, tx: Transaction) -> None:
    if alert_id in tx.alerts:
        tx.alerts.remove(alert_id)


def _find_next(alert: Alert) -> PendingNotification | None:
    if alert.failed_ns or (alert.is_announced and not alert.ended_ns):
        return None
    return PendingNotification(
        state="resolved" if alert.is_announced else "problem",
        find_labels=partial(_find_labels, alert.service_id),
        render=lambda _, body_format: _render(alert, body_format),
        finish=partial(_finish, alert),
    )


def _finish(sent: Alert, tx: Transaction, error: str) -> None:
    if error:
        _update(sent.id, tx, error=sanitize_line(error), failed_ns=tx.now_ns)
    elif sent.is_announced:
        _remove(sent.id, tx)
    else:
        _update(sent.id, tx, is_announced=True, error="")


def _render(alert: Alert, body_format: Format) -> dict[str, object]:
    """Return the body of the start, or of the end if the start has been delivered."""
    is_end, since_ns = alert.is_announced, alert.meta.created_ns
    subject = f"{alert.kind} {alert.name}".strip()
    text = f"{subject}: {f'{alert.reason} has ended' if is_end else alert.message}"
    if body_format is Format.SLACK:
        return render_for_slack([text] if is_end else [text, f"$ {alert.command}"])
    event = "backup_resolved" if is_end else "backup_problem"
    return {
        "ID": f"{alert.id}-{event}-{since_ns}",
        "Event": event,
        "Time": to_api_time(alert.ended_ns if is_end else since_ns),
        "Since": to_api_time(since_ns),
        "Kind": alert.kind,
        "Name": alert.name,
        "Level": alert.level,
        "Reason": alert.reason,
        "Message": text,
        "Command": "" if is_end else alert.command,
    }


ALERT_OUTBOX: Final = Outbox(
    table=ALERTS,
    receiver=BACKUP_RECEIVER,
    id_key="alert_id",
    find_next=_find_next,
    get_error=lambda alert: alert.error,
)
