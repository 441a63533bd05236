"""Keep a webhook's queue current: open and close its alerts, and form its next request.

alerts ──start, escalation, end──► waiting ──rate limit──► batch ──delivered──► gone
│  ▲
failed └──┘ a minute later, for a day
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from manager.state.objects.alert import Alert, AlertEvent, AlertEventType, AlertQueue
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.process.times import DAY_NS, HOUR_NS, MINUTE_NS

MAX_ALERTS_PER_LEVEL: Final = 100
MAX_BATCH: Final = 100
BURST: Final = 10
"""This many requests may follow each other at once, and as many more for new errors."""
REDELIVERY_NS: Final = MINUTE_NS
_BURST_WINDOW_NS: Final = BURST * MINUTE_NS
_MAX_WAITING: Final = 400
_RECURRENCE_NS: Final = HOUR_NS
_RECURRING_ENDS: Final = 2
_GIVE_UP_NS: Final = DAY_NS
OVERFLOW_KEY: Final = "cluster//too-many-problems"


def advance(
    queue: AlertQueue,
    problems: Mapping[str, Finding],
    ended_keys: Collection[str],
    describe: Callable[[Finding], str],
    now_ns: int,
) -> AlertQueue:
    """Return a queue that has the confirmed `problems`, and lacks the alerts that have ended.

    describe:  returns the message to send. It is slow, and so is called only for a new alert.
    """
    alerts = {alert.key: alert for alert in queue.alerts}
    events = [
        AlertEvent(AlertEventType.RESOLVED, alerts.pop(key), now_ns)
        for key in [*alerts]
        if key in ended_keys
    ]
    ended_ns = {
        key: recent_ns
        for key, times_ns in queue.ended_ns.items()
        if (recent_ns := [ns for ns in times_ns if now_ns - ns < _RECURRENCE_NS])
    }
    for key in (event.alert.key for event in events):
        ended_ns[key] = [*ended_ns.get(key, ()), now_ns][-_RECURRING_ENDS:]
    recurring = {key for key, times_ns in ended_ns.items() if len(times_ns) == _RECURRING_ENDS}
    events += _open_alerts(alerts, problems, recurring, describe, now_ns)
    waiting = [*queue.waiting, *events]
    queue = replace(
        queue,
        alerts=[*alerts.values()],
        ended_ns=dict([*ended_ns.items()][-_MAX_WAITING:]),
        waiting=waiting[-_MAX_WAITING:],
        dropped=queue.dropped + max(len(waiting) - _MAX_WAITING, 0),
    )
    return _retry_batch(queue, now_ns) if queue.batch else _start_batch(queue, now_ns)


def is_idle(queue: AlertQueue) -> bool:
    """Return whether a queue has nothing to send or to remember."""
    return not (queue.alerts or queue.waiting or queue.batch or queue.ended_ns or queue.dropped)


def _open_alerts(
    alerts: dict[str, Alert],
    problems: Mapping[str, Finding],
    recurring: Collection[str],
    describe: Callable[[Finding], str],
    now_ns: int,
) -> Iterator[AlertEvent]:
    """Add the new problems to `alerts`, and raise the warnings that have become errors."""
    counts = Counter(alert.level for alert in alerts.values() if alert.key != OVERFLOW_KEY)
    is_overflowing = False
    for key, finding in problems.items():
        old = alerts.get(key)
        if old is None and counts[finding.Level] >= MAX_ALERTS_PER_LEVEL:
            is_overflowing = True
        elif old is None:
            counts[finding.Level] += 1
            alerts[key] = _build_alert(
                key, finding, describe(finding), now_ns, is_recurring=key in recurring
            )
            yield AlertEvent(AlertEventType.PROBLEM, alerts[key], now_ns)
        elif old.level == Level.WARNING and finding.Level is Level.ERROR:
            alerts[key] = _build_alert(
                key, finding, describe(finding), old.since_ns, is_recurring=old.is_recurring
            )
            yield AlertEvent(AlertEventType.ESCALATED, alerts[key], now_ns)
    if is_overflowing and OVERFLOW_KEY not in alerts:
        alerts[OVERFLOW_KEY] = _build_overflow_alert(now_ns)
        yield AlertEvent(AlertEventType.PROBLEM, alerts[OVERFLOW_KEY], now_ns)
    elif not is_overflowing and OVERFLOW_KEY in alerts:
        yield AlertEvent(AlertEventType.RESOLVED, alerts.pop(OVERFLOW_KEY), now_ns)


def _build_alert(
    key: str, finding: Finding, message: str, since_ns: int, *, is_recurring: bool
) -> Alert:
    return Alert(
        key=key,
        kind=finding.Kind,
        name=finding.Name,
        level=finding.Level.value,
        reason=finding.Reason,
        message=message,
        command=finding.Command,
        after=finding.After,
        since_ns=since_ns,
        is_recurring=is_recurring,
    )


def _build_overflow_alert(now_ns: int) -> Alert:
    return Alert(
        key=OVERFLOW_KEY,
        kind="cluster",
        name="",
        level=Level.ERROR.value,
        reason="too-many-problems",
        message=f"there are more than {MAX_ALERTS_PER_LEVEL} problems, and not all are sent",
        command="skep status",
        since_ns=now_ns,
    )


def _start_batch(queue: AlertQueue, now_ns: int) -> AlertQueue:
    recent_ns = [ns for ns in queue.batches_ns if now_ns - ns < _BURST_WINDOW_NS]
    has_new_error = any(
        event.alert.level == Level.ERROR and event.type is not AlertEventType.RESOLVED
        for event in queue.waiting
    )
    burst = 2 * BURST if has_new_error else BURST
    is_limited = len(recent_ns) >= burst and now_ns - recent_ns[-1] < MINUTE_NS
    if is_limited or not queue.waiting:
        return queue
    return replace(
        queue,
        batch=queue.waiting[:MAX_BATCH],
        waiting=queue.waiting[MAX_BATCH:],
        batches_ns=[*recent_ns, now_ns],
        batch_dropped=queue.dropped,
        dropped=0,
    )


def _retry_batch(queue: AlertQueue, now_ns: int) -> AlertQueue:
    if not 0 < queue.failed_ns <= now_ns - REDELIVERY_NS:
        return queue
    if now_ns - queue.batches_ns[-1] < _GIVE_UP_NS:
        return replace(queue, failed_ns=0)
    dropped = queue.dropped + queue.batch_dropped + len(queue.batch)
    return replace(queue, batch=[], batch_dropped=0, dropped=dropped, failed_ns=0)
