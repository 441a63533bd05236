"""The labels `skep.rollout.notify` and `skep.notify`, which configure webhooks.

A service's labels take precedence over the swarm's.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum

from manager.outbound.credentials import HttpCredentials, parse_credentials
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from skep.api.labels.table.notifications import RECEIVERS, Receiver


class Format(StrEnum):
    """The format of a notification's body."""

    JSON = "json"
    SLACK = "slack"


def is_inactive_label(labels: Mapping[str, str], name: str) -> bool:
    """Return whether `name` is a notification URL or secret label, and is empty or `off`."""
    return any(
        name == label.name and (not label.is_set(labels) or label.find(labels) == "")
        for receiver in RECEIVERS
        for label in (receiver.address, receiver.secret)
    )


def find_webhook_labels(
    view: View | Transaction, receiver: Receiver, service: Service | None
) -> Mapping[str, str] | None:
    """Return the labels that configure a service's webhook, or the swarm's; None if it is off.

    Service and swarm labels are never merged: the swarm's credentials must not be sent to a URL
    that a service sets.
    """
    own_labels = {} if service is None else service.spec.Labels
    for labels in (own_labels, *(cluster.spec.Labels for cluster in view.clusters)):
        if has_webhook_labels(receiver, labels):
            return None if receiver.address.find(labels) == "" else labels
    return None


def has_webhook_labels(receiver: Receiver, labels: Mapping[str, str]) -> bool:
    """Return whether an object configures a webhook itself, or turns it off."""
    return receiver.address.is_set(labels) or receiver.secret.is_set(labels)


def parse_webhook_secret(
    receiver: Receiver, data: bytes, labels: Mapping[str, str]
) -> HttpCredentials:
    """Parse the webhook's secret. The URL must be set in the secret or the label, but not both.

    Errors:  ValueError.
    """
    credentials, address = parse_credentials(data, may_have_url=True), receiver.address
    if credentials.url and address.is_set(labels) and address.find(labels) != "":
        raise ValueError(f"it has an address, and so has the label {address}: keep only one")
    if not credentials.url and not address.is_set(labels):
        raise ValueError(f"it has no address: add one, or set the label {address}")
    return credentials
