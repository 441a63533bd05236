"""The labels that give a volume a standby copy on a second node."""

from __future__ import annotations

from typing import Final

from skep.api.labels.row import Access, Label, LabelScope, Prerequisite, Topic
from skep.api.labels.table.backups import IN_MOUNT
from skep.api.labels.value_types import BOOLEAN, duration, or_off

STANDBY_COPIES: Final = Topic("standby copies", "reference/standby-copies.md")

STANDBY_INTERVAL: Final = Label(
    name="skep.standby",
    type=or_off(duration("1s", "24h", "10s or 5m"), 0),
    topic=STANDBY_COPIES,
    since="0.5.0",
    scopes=(LabelScope.VOLUME,),
    access=Access.USER,
    default="off",
    needs=(Prerequisite("a volume with a home; for a database, a dump"), IN_MOUNT),
    help="Keeps a copy of the volume on a second node, and updates it at this interval.",
)
STANDBY_TAKEOVER: Final = Label(
    name="skep.standby.takeover",
    type=BOOLEAN,
    topic=STANDBY_COPIES,
    since="0.5.0",
    scopes=(LabelScope.VOLUME,),
    access=Access.USER,
    default="false",
    needs=(Prerequisite("skep.standby and skep.volume=shared"), IN_MOUNT),
    help="Starts the volume's services on its standby copy when its node is lost. The writes since "
    "the last copy stay on that node.",
)
