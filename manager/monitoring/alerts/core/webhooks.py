"""Choose the webhooks that hear of a problem.

A service with its own labels `skep.notify…` takes its problems, and those of its stack and of the
volumes that it backs up or copies, away from the swarm's webhook.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final

from msgspec import Struct

from manager.data.core.standby_plans import iter_labelled_slots
from manager.rollouts.notifications.core.labels import find_webhook_labels, has_webhook_labels
from manager.services.core.backup_mounts import iter_labelled_mounts
from manager.services.core.backup_settings import group_by_volume, select_own_mounts
from manager.services.core.standby_admission import iter_standby_labels
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.meta import derive_id
from manager.state.objects.service import Service
from skep.api.labels.table.notifications import ALERT_RECEIVER
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.monitoring.overview import Finding

_LABELS: Final = (ALERT_RECEIVER.address, ALERT_RECEIVER.secret, ALERT_RECEIVER.format)


class Webhook(Struct, frozen=True):
    """A receiver: the id of its queue, and a service that has its labels ("" for the swarm)."""

    id: str
    service_id: str = ""


_SWARM: Final = Webhook("swarm")


class WebhookRouter:
    """The webhooks of a view of the state."""

    def __init__(self, view: View) -> None:
        self.webhooks: dict[str, Webhook] = {}
        self._default = {_SWARM.id} if find_labels("", view) is not None else set()
        self._ids: defaultdict[tuple[str, str], set[str]] = defaultdict(set)
        if self._default:
            self.webhooks[_SWARM.id] = _SWARM
        for service in sorted(iter_subscribers(view), key=lambda service: service.id):
            self._add(view, service)
        if self._ids:
            self._add_volumes(view)

    def route(self, finding: Finding) -> set[str]:
        """Return the ids of the webhooks that hear of a problem."""
        name = f"{finding.Stack}/{finding.Name}" if finding.Kind == "volume" else finding.Name
        return self._ids.get((finding.Kind, name), self._default)

    def _add(self, view: View, service: Service) -> None:
        ids = self._ids["service", service.spec.Name]  # stays empty if the label is `off`
        if (labels := find_labels(service.id, view)) is None:
            return
        # Services with equal labels share a queue, and so its requests and its rate limit.
        stack = labels.get(NAMESPACE_LABEL, "")
        values = [stack, *(labels.get(label.name, "") for label in _LABELS)]
        webhook = Webhook(derive_id(repr(values)), service.id)
        self.webhooks.setdefault(webhook.id, webhook)
        ids.add(webhook.id)
        if stack:
            self._ids["stack", stack].add(webhook.id)

    def _add_volumes(self, view: View) -> None:
        for slot in iter_labelled_slots(view):
            if (own_ids := self._ids.get(("service", slot.name))) is not None:
                for name, _ in iter_standby_labels(slot):
                    self._ids["volume", f"{slot.stack}/{name}"] |= own_ids
        for volume, mounts in group_by_volume(view, iter_labelled_mounts(view)).items():
            for mount in select_own_mounts(view, volume, mounts):
                if ("service", mount.spec.Name) in self._ids:
                    ids = self._ids["service", mount.spec.Name]
                    self._ids["volume", f"{volume.owner}/{volume.name}"] |= ids


def iter_subscribers(view: View) -> Iterator[Service]:
    """Yield the services that configure a webhook, or switch it off."""
    for label in (ALERT_RECEIVER.address, ALERT_RECEIVER.secret):
        yield from filter(is_subscriber, view.services.by(label=label.name))


def is_subscriber(service: Service) -> bool:
    """Return whether a service configures a webhook, or switches it off."""
    return not service.is_removed and has_webhook_labels(ALERT_RECEIVER, service.spec.Labels)


def find_labels(service_id: str, view: View | Transaction) -> Mapping[str, str] | None:
    """Return the labels of a webhook; None once the service or swarm that had them has none."""
    service = view.services.get(service_id)
    if service_id and not (service and is_subscriber(service)):
        return None
    return find_webhook_labels(view, ALERT_RECEIVER, service)
