"""The `skep.rollout.notify` labels, which configure the webhook for rollout notifications.

A service's labels take precedence over the swarm's.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum

from manager.outbound.credentials import HttpCredentials, parse_credentials
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from skep.api.labels.table.notifications import NOTIFY, NOTIFY_SECRET


class Format(StrEnum):
    """The format of a notification's body."""

    JSON = "json"
    SLACK = "slack"


def is_inactive_label(labels: Mapping[str, str], name: str) -> bool:
    """Return whether `name` is the notification URL or secret label, and is empty or `off`."""
    return any(
        name == label.name and (not label.is_set(labels) or label.find(labels) == "")
        for label in (NOTIFY, NOTIFY_SECRET)
    )


def find_webhook_labels(view: View | Transaction, service: Service) -> Mapping[str, str] | None:
    """Return the labels that configure a service's webhook; None if notifications are off.

    Service and swarm labels are never merged: the swarm's credentials must not be sent to a URL
    that a service sets.
    """
    for labels in (service.spec.Labels, *(cluster.spec.Labels for cluster in view.clusters)):
        if NOTIFY.is_set(labels) or NOTIFY_SECRET.is_set(labels):
            return None if NOTIFY.find(labels) == "" else labels
    return None


def parse_webhook_secret(data: bytes, labels: Mapping[str, str]) -> HttpCredentials:
    """Parse the webhook's secret. The URL must be set in the secret or the label, but not both.

    Errors:  ValueError.
    """
    credentials = parse_credentials(data, may_have_url=True)
    if credentials.url and NOTIFY.is_set(labels) and NOTIFY.find(labels) != "":
        raise ValueError(f"it has an address, and so has the label {NOTIFY}: keep only one")
    if not credentials.url and not NOTIFY.is_set(labels):
        raise ValueError(f"it has no address: add one, or set the label {NOTIFY}")
    return credentials
