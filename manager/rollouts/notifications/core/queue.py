"""The queue of webhook notifications about a service's rollout, and their bodies: JSON or Slack.

The queue is stored in the rollout object. The next rollout of the service inherits it.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final
from urllib.parse import urlsplit

from msgspec import to_builtins
from msgspec.structs import replace

from manager.rollouts.notifications.core.labels import Format, find_webhook_labels
from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import FULL_SHARE, Notification, Rollout, RolloutState
from manager.state.objects.service import Service
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.revisions import revisions_of
from manager.state.queries.rollouts import has_progressed, is_halted
from skep.api.behavior_changes.v0_6 import NOTIFIED_WAITS
from skep.api.labels.table.notifications import ROLLOUT_RECEIVER
from skep.api.reasons.updates import RolloutReason
from skep.api.types.deploys.releases import StackRelease
from skep.api.types.deploys.rollouts import RolloutResult, RolloutSide
from skep.process.printable import sanitize_line
from skep.process.times import to_api_time

MAX_QUEUED: Final = 20

_SLACK_HOSTS: Final = frozenset({"hooks.slack.com", "hooks.slack-gov.com"})
_SLACK_ESCAPES: Final = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;"})


def with_notification(tx: Transaction, service: Service, rollout: Rollout) -> Rollout:
    """Return the rollout to store, with a notification enqueued if it has progressed or stalled."""
    stored = tx.rollouts.get(rollout.id)
    if stored is not None:
        error = stored.notify_error if stored.canary == rollout.canary else ""
        rollout = replace(rollout, notifications=stored.notifications, notify_error=error)
        if not (has_progressed(stored, rollout) or _begins_to_wait(tx, stored, rollout)):
            return rollout
    is_off = find_webhook_labels(tx, ROLLOUT_RECEIVER, service) is None
    if is_off or tx.schema < FIELDS[Rollout]["notifications"]:
        return rollout
    queue = [*rollout.notifications, _build_notification(tx, rollout)]
    if len(queue) <= MAX_QUEUED:
        return replace(rollout, notifications=queue)
    # Never drop the head, which is being sent. Prefer to keep notifications of a final state.
    dropped = min(queue[1:], key=lambda queued: queued.state.is_final)
    queue.remove(dropped)
    error = f"{_describe(dropped)} was dropped: more than {MAX_QUEUED} notifications were waiting"
    return replace(rollout, notifications=queue, notify_error=error)


def _begins_to_wait(tx: Transaction, stored: Rollout, rollout: Rollout) -> bool:
    """Return whether a step has had its time, and now waits for requests that may never come."""
    is_new = RolloutReason.WAITING_FOR_REQUESTS in rollout.wait_reasons - stored.wait_reasons
    return is_new and not is_change_disabled(tx, NOTIFIED_WAITS)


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


def choose_format(label: str, address: str) -> Format:
    """Return the format that the label specifies, or else detect it from the webhook's URL."""
    if label:
        return Format(label.lower())
    try:
        host = urlsplit(address).hostname
    except ValueError:  # sending the request will report the invalid URL
        host = None
    return Format.SLACK if host in _SLACK_HOSTS else Format.JSON


def render(
    body_format: Format,
    service: Service,
    notification: Notification,
    result: RolloutResult | None,
    release: StackRelease | None = None,
) -> dict[str, object]:
    """Return a notification's JSON body; `result` holds the metrics of a finished rollout."""
    sides, checks = ([], []) if result is None else (result.Sides, result.Checks)
    text = _describe_as_text(service.spec.Name, notification, release)
    if body_format is Format.SLACK:
        return render_for_slack(
            [text, *(_describe_side(side) for side in sides if side.Requests or side.Connections)]
        )
    return {
        "ID": f"{service.id}-{notification.canary}-{notification.state}-{notification.time_ns}",
        "Event": f"rollout_{notification.state}",
        "Time": to_api_time(notification.time_ns),
        "Service": service.id,
        "Name": service.spec.Name,
        "Image": notification.canary_image,
        "Revision": notification.canary,
        "StableImage": notification.stable_image,
        "StableRevision": notification.stable,
        "State": notification.state.value,
        "IsHalted": notification.is_halted,
        "Step": notification.step,
        "Steps": notification.steps,
        "Share": FULL_SHARE if notification.state is RolloutState.COMPLETED else notification.share,
        "Reason": notification.reason,
        "Message": text,
        "Sides": to_builtins(sides),
        "Checks": to_builtins(checks),
    }


def render_for_slack(lines: Iterable[str]) -> dict[str, object]:
    """Return the body of a Slack message."""
    # Escape the text, or a task's error message could inject a channel mention or a link.
    return {"text": "\n".join(lines).translate(_SLACK_ESCAPES), "mrkdwn": False}


def _describe_side(side: RolloutSide) -> str:
    """Summarize the traffic of the stable or the canary side in one line."""
    count = f"{side.Requests} requests" if side.Requests else f"{side.Connections} connections"
    latency = "" if side.P99Ms is None else f", p99 {round(side.P99Ms, 1):g} ms"
    return f"{side.Side}: {count}, {side.Errors} failed{latency}"


def _describe_as_text(name: str, notification: Notification, release: StackRelease | None) -> str:
    image = sanitize_line(notification.canary_image.partition("@")[0])
    subject = (
        f"revision {release.describe()}" if release else f"{image} (revision {notification.canary})"
    )
    text = f"{name}: rollout of {subject}"
    step = f"step {notification.step}/{notification.steps}"
    if notification.state is RolloutState.COMPLETED:
        text += " completed"
    elif notification.state is RolloutState.ABORTED:
        text += f" aborted at {step}"
    else:
        text += f" is {notification.state} at {step}, with {notification.share} % of traffic"
    return f"{text}: {notification.reason}" if notification.reason else text
