"""The labels that configure notifications about rollouts and problems."""

from __future__ import annotations

from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from skep.api.labels.row import Access, Label, LabelScope, Prerequisite, Topic
from skep.api.labels.table.rollouts import STORED_OFF_WORDS
from skep.api.labels.value_types import SECRET_NAME, URL, choice, or_off

NOTIFICATIONS: Final = Topic("notifications", "reference/rollouts.md#notifications")
ALERTS: Final = Topic("notifications about problems", "reference/notifications.md")


def _require_either(address: Label[str], secret: Label[str]) -> Prerequisite:
    return Prerequisite(
        f"{address} or {secret}", lambda labels: address.is_set(labels) or secret.is_set(labels)
    )


# An empty value counts as no label, because `skep cluster label` cannot remove labels.
NOTIFY: Final = Label(
    name="skep.rollout.notify",
    type=or_off(replace(URL, hint="an address such as https://host/path"), "", STORED_OFF_WORDS),
    topic=NOTIFICATIONS,
    since="0.3.0",
    scopes=(LabelScope.SERVICE, LabelScope.SWARM),
    access=Access.REQUESTS,
    default_note="on a service, the swarm's",
    max_length=4096,
    may_be_empty=True,
    help="The address to which notifications about rollouts are sent.",
)
NOTIFY_SECRET: Final = Label(
    name="skep.rollout.notify.secret",
    type=SECRET_NAME,
    topic=NOTIFICATIONS,
    since="0.3.0",
    scopes=(LabelScope.SERVICE, LabelScope.SWARM),
    access=Access.REQUESTS,
    may_be_empty=True,
    is_public=True,
    help="A secret with the address, credentials or a CA for notifications.",
)
NOTIFY_FORMAT: Final = Label(
    name="skep.rollout.notify.format",
    type=choice(("json", "slack")),
    topic=NOTIFICATIONS,
    since="0.3.0",
    scopes=(LabelScope.SERVICE, LabelScope.SWARM),
    access=Access.USER,
    default="json",
    default_note="`slack` if the address is Slack's",
    needs=(_require_either(NOTIFY, NOTIFY_SECRET),),
    may_be_empty=True,
    help="The format of notifications.",
)

ALERT_NOTIFY: Final = replace(
    NOTIFY,
    name="skep.notify",
    topic=ALERTS,
    since="0.4.0",
    help="The address that is notified when a problem in `skep status` starts or ends.",
)
ALERT_NOTIFY_SECRET: Final = replace(
    NOTIFY_SECRET, name="skep.notify.secret", topic=ALERTS, since="0.4.0"
)
ALERT_NOTIFY_FORMAT: Final = replace(
    NOTIFY_FORMAT,
    name="skep.notify.format",
    topic=ALERTS,
    since="0.4.0",
    needs=(_require_either(ALERT_NOTIFY, ALERT_NOTIFY_SECRET),),
)


class Receiver(Struct, frozen=True):
    """The labels that configure the receiver of one kind of notification."""

    address: Label[str]
    secret: Label[str]
    format: Label[str]


ROLLOUT_RECEIVER: Final = Receiver(NOTIFY, NOTIFY_SECRET, NOTIFY_FORMAT)
ALERT_RECEIVER: Final = Receiver(ALERT_NOTIFY, ALERT_NOTIFY_SECRET, ALERT_NOTIFY_FORMAT)
RECEIVERS: Final = (ROLLOUT_RECEIVER, ALERT_RECEIVER)
