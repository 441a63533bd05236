"""Render the body of a rollout notification, as generic JSON or as a Slack message."""

from __future__ import annotations

from typing import Final
from urllib.parse import urlsplit

from msgspec import to_builtins

from manager.rollouts.notifications.core.labels import Format
from manager.state.objects.rollout import FULL_SHARE, Notification, RolloutState
from manager.state.objects.service import Service
from skep.api.types.rollouts import RolloutResult, RolloutSide
from skep.process.printable import sanitize_line
from skep.process.times import to_api_time

_SLACK_HOSTS: Final = frozenset({"hooks.slack.com", "hooks.slack-gov.com"})
_SLACK_ESCAPES: Final = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;"})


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
    body_format: Format, service: Service, notification: Notification, result: RolloutResult | None
) -> dict[str, object]:
    """Return a notification's JSON body; `result` holds the metrics of a finished rollout."""
    sides, checks = ([], []) if result is None else (result.Sides, result.Checks)
    text = _describe(service.spec.Name, notification)
    if body_format is Format.SLACK:
        text = "\n".join(
            [text, *(_describe_side(side) for side in sides if side.Requests or side.Connections)]
        )
        # Without escapes, a task's error could mention a whole channel or fake a link.
        return {"text": text.translate(_SLACK_ESCAPES), "mrkdwn": False}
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


def _describe_side(side: RolloutSide) -> str:
    """Summarize the traffic of the stable or the canary side in one line."""
    count = f"{side.Requests} requests" if side.Requests else f"{side.Connections} connections"
    latency = "" if side.P99Ms is None else f", p99 {round(side.P99Ms, 1):g} ms"
    return f"{side.Side}: {count}, {side.Errors} failed{latency}"


def _describe(name: str, notification: Notification) -> str:
    image = sanitize_line(notification.canary_image.partition("@")[0])
    text = f"{name}: rollout of {image} (revision {notification.canary})"
    step = f"step {notification.step}/{notification.steps}"
    if notification.state is RolloutState.COMPLETED:
        text += " completed"
    elif notification.state is RolloutState.ABORTED:
        text += f" aborted at {step}"
    else:
        text += f" is {notification.state} at {step}, with {notification.share} % of traffic"
    return f"{text}: {notification.reason}" if notification.reason else text
