"""The labels that configure notifications about rollouts."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from skep.api.labels.row import Access, Label, LabelScope, Prerequisite, Topic
from skep.api.labels.table.rollouts import STORED_OFF_WORDS
from skep.api.labels.value_types import SECRET_NAME, URL, choice, or_off

NOTIFICATIONS: Final = Topic("notifications", "rollouts.md#notifications")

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
    is_sensitive=True,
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
    default_note="for Slack's host `slack`",
    needs=(
        Prerequisite(
            f"{NOTIFY} or {NOTIFY_SECRET}",
            lambda labels: NOTIFY.is_set(labels) or NOTIFY_SECRET.is_set(labels),
        ),
    ),
    may_be_empty=True,
    help="The format of notifications.",
)
