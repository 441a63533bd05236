"""The `skep.rollout.notify` labels, which configure the webhook for rollout notifications.

A service's labels take precedence over the swarm's. An empty label counts as absent, because `skep
cluster label` cannot remove labels.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import Final

from manager.outbound.credentials import HttpCredentials, is_http_url, parse_credentials
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.values import unquote

ADDRESS: Final = "skep.rollout.notify"
SECRET: Final = "skep.rollout.notify.secret"  # noqa: S105 - not a password
FORMAT: Final = "skep.rollout.notify.format"
LABELS: Final = (ADDRESS, SECRET, FORMAT)

_OFF_VALUES: Final = frozenset({"off", "false", "no", "none"})
_MAX_LENGTH: Final = 4096


class Format(StrEnum):
    """The format of a notification's body."""

    JSON = "json"
    SLACK = "slack"


def get_label(labels: Mapping[str, str], name: str) -> str:
    """Return a label's value; "" if it is absent."""
    return unquote(labels.get(name, ""))


def is_inactive_label(labels: Mapping[str, str], name: str) -> bool:
    """Return whether a label is one of `LABELS` that is empty, or the address `off`."""
    return name in LABELS and (not get_label(labels, name) or (name == ADDRESS and _is_off(labels)))


def find_webhook_labels(view: View | Transaction, service: Service) -> Mapping[str, str] | None:
    """Return the labels that configure a service's webhook; None if notifications are off.

    Service and swarm labels are never merged: the swarm's credentials must not be sent to a URL
    that a service sets.
    """
    for labels in (service.spec.Labels, *(cluster.spec.Labels for cluster in view.clusters)):
        if get_label(labels, ADDRESS) or get_label(labels, SECRET):
            return None if _is_off(labels) else labels
    return None


def check_notify_labels(labels: Mapping[str, str]) -> None:
    """Reject invalid labels of a service or the swarm. Errors: InvalidSpec, naming the label."""
    address, secret, format_name = (get_label(labels, name) for name in LABELS)
    if address and not _is_off(labels) and (len(address) > _MAX_LENGTH or not is_http_url(address)):
        # The text may contain a password.
        raise InvalidSpec(f"label {ADDRESS}: write an address such as https://host/path, or off")
    if "," in secret:
        raise InvalidSpec(f"label {SECRET}: name one secret")
    if format_name and format_name.lower() not in [*Format]:
        raise InvalidSpec(f"label {FORMAT}: expected json or slack, not {format_name[:50]!r}")
    if format_name and not address and not secret:
        raise InvalidSpec(f"label {FORMAT}: it needs {ADDRESS} or {SECRET}")


def parse_webhook_secret(data: bytes, labels: Mapping[str, str]) -> HttpCredentials:
    """Parse the webhook's secret. Exactly one of the secret and the label must set the URL.

    Errors:  ValueError.
    """
    credentials = parse_credentials(data, may_have_url=True)
    if credentials.url and get_label(labels, ADDRESS) and not _is_off(labels):
        raise ValueError(f"it has an address, and so has the label {ADDRESS}: keep only one")
    if not credentials.url and not get_label(labels, ADDRESS):
        raise ValueError(f"it has no address: add one, or set the label {ADDRESS}")
    return credentials


def _is_off(labels: Mapping[str, str]) -> bool:
    return get_label(labels, ADDRESS).lower() in _OFF_VALUES
