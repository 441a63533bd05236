"""The labels that configure backups of volumes and of the cluster."""

from __future__ import annotations

import re
from typing import Final

from msgspec import Struct

from skep.api.labels.row import Access, Label, LabelScope, Prerequisite, Release, Topic
from skep.api.labels.value_types import (
    BOOLEAN,
    MAX_COMMAND_LENGTH,
    SECRET_NAME,
    SHELL_COMMAND,
    ValueType,
    or_off,
    parse_duration,
    text,
)

BACKUPS: Final = Topic("backups", "reference/backups.md", "skep.backup.")

_COUNTED_RULES: Final = ("last", "hourly", "daily", "weekly", "monthly", "yearly")


class Retention(Struct, frozen=True, kw_only=True):
    """The rules that keep snapshots, as in `restic forget`. One rule is enough to keep a snapshot.

    within_ns:  keeps all snapshots that are at most this much older than the newest.
    """

    keeps_all: bool = False
    within_ns: int = 0
    last: int = 0
    hourly: int = 0
    daily: int = 0
    weekly: int = 0
    monthly: int = 0
    yearly: int = 0


def _parse_retention(value: str) -> Retention:
    if value.lower() == "all":
        return Retention(keeps_all=True)
    rules: dict[str, int] = {}
    for item in value.lower().split(","):
        name, _, amount = (part.strip() for part in item.rpartition("="))
        name = name or ("last" if amount.isdecimal() else "within")
        if name == "within":
            if re.search("[0-9 ]m(?![a-z])", amount):
                raise ValueError(
                    "m means minutes here, but months to restic: write days, as in 90d"
                )
            name, number = "within_ns", parse_duration(amount)
        else:
            is_count = name in _COUNTED_RULES and re.fullmatch("[0-9]{1,6}", amount)
            number = int(amount) if is_count else None
        if not number or name in rules:
            raise ValueError
        rules[name] = number
    return Retention(keeps_all=False, **rules)


# Only managers validate cron expressions and time zones, since the client lacks the libraries.
_CRON: Final = or_off(
    text("minute, hour, day, month and weekday, such as 0 3 * * *", kind="cron"), ""
)
_DATA_SCOPES: Final = (LabelScope.SERVICE, LabelScope.VOLUME)
IN_MOUNT: Final = Prerequisite(
    "a service that mounts the volume with this label (volume-label in --mount, or a volume of a "
    "stack file)",
    lambda _: False,  # only `docker volume create` evaluates this
    is_required=False,
    scope=LabelScope.VOLUME,
)


def _define_command(
    name: str, help_text: str, *needs: Prerequisite, since: Release = "0.4.0"
) -> Label[str]:
    return Label(
        name=name,
        type=SHELL_COMMAND,
        topic=BACKUPS,
        since=since,
        scopes=_DATA_SCOPES,
        access=Access.EXEC,
        needs=(*needs, IN_MOUNT),
        max_length=MAX_COMMAND_LENGTH,
        is_raw=True,
        help=help_text,
    )


# An empty value counts as no label, because `skep cluster label` cannot remove labels.
BACKUP_SCHEDULE: Final = Label(
    name="skep.backup.schedule",
    type=_CRON,
    topic=BACKUPS,
    since="0.4.0",
    scopes=_DATA_SCOPES,
    access=Access.USER,
    default="off",
    needs=(Prerequisite("a repository"), IN_MOUNT),
    help="Backs the volume up at the times of a cron expression. On a service, the backup labels "
    "apply to all volumes that it writes to.",
)
BACKUP_REPOSITORY: Final = Label(
    name="skep.backup.repository",
    type=SECRET_NAME,
    topic=BACKUPS,
    since="0.4.0",
    scopes=(*_DATA_SCOPES, LabelScope.SWARM),
    access=Access.REQUESTS,
    default_note="the swarm's",
    needs=(IN_MOUNT,),
    may_be_empty=True,
    is_public=True,
    help="The secret with the address and the credentials of a restic repository.",
)
BACKUP_KEEP: Final = Label(
    name="skep.backup.keep",
    type=ValueType(
        "list",
        "rules such as last=3,within=2d,hourly=24,daily=7,weekly=4,monthly=6,yearly=1, or all",
        _parse_retention,
        Retention(keeps_all=True),
        ("all",),
    ),
    topic=BACKUPS,
    since="0.4.0",
    scopes=(*_DATA_SCOPES, LabelScope.SWARM),
    access=Access.USER,
    default="within=2d,daily=7,weekly=4,monthly=6",
    default_note="the swarm's, if it has one",
    needs=(IN_MOUNT,),
    max_length=200,
    may_be_empty=True,
    is_public=True,
    help="The snapshots to keep. Skep deletes the others.",
)
BACKUP_TIMEZONE: Final = Label(
    name="skep.backup.timezone",
    type=text("a time zone, such as Europe/Berlin"),
    topic=BACKUPS,
    since="0.4.0",
    scopes=(*_DATA_SCOPES, LabelScope.SWARM),
    access=Access.USER,
    default="UTC",
    default_note="the swarm's, if it has one",
    needs=(IN_MOUNT,),
    may_be_empty=True,
    is_public=True,
    help="The time zone of backup schedules, and of the days that the retention counts.",
)
BACKUP_DUMP: Final = _define_command(
    "skep.backup.dump",
    "A command that runs in the task. Its output is backed up instead of the volume's files.",
    Prerequisite("skep.backup.load"),
)
BACKUP_LOAD: Final = _define_command(
    "skep.backup.load",
    "The command that restores a dump: it reads the dump from its input, in a one-off task with "
    "an empty volume.",
)
BACKUP_BEFORE: Final = _define_command(
    "skep.backup.before", "A command that runs in the task before each backup."
)
BACKUP_AFTER: Final = _define_command(
    "skep.backup.after", "A command that runs in the task after each backup, also a failed one."
)
BACKUP_STOP: Final = Label(
    name="skep.backup.stop",
    type=BOOLEAN,
    topic=BACKUPS,
    since="0.4.0",
    scopes=_DATA_SCOPES,
    access=Access.USER,
    default="false",
    needs=(Prerequisite("a volume with a home, and no dump or hook"), IN_MOUNT),
    help="Stops the volume's tasks while the last changes are backed up.",
)
BACKUP_ON_DEPLOY: Final = Label(
    name="skep.backup.on-deploy",
    type=BOOLEAN,
    topic=BACKUPS,
    since="0.4.0",
    scopes=_DATA_SCOPES,
    access=Access.USER,
    default="false",
    needs=(Prerequisite("a repository, and `skep stack deploy`"), IN_MOUNT),
    help="Backs the volume up before a deploy runs a job or changes a service.",
)
BACKUP_TRIAL: Final = Label(
    name="skep.backup.trial",
    type=_CRON,
    topic=BACKUPS,
    since="0.5.0",
    scopes=(*_DATA_SCOPES, LabelScope.SWARM),
    access=Access.USER,
    default="30 5 * * 0",
    default_note="the swarm's, if it has one; off below the compatibility level 0.5.0",
    needs=(IN_MOUNT,),
    may_be_empty=True,
    help="When to verify the last backup with a trial restore. The first backup is verified at "
    "once.",
)
BACKUP_TRIAL_START: Final = Label(
    name="skep.backup.trial-start",
    type=BOOLEAN,
    topic=BACKUPS,
    since="0.5.0",
    scopes=_DATA_SCOPES,
    access=Access.USER,
    default="true",
    default_note="false for a service that needs other services, other data or the host, unless it "
    "is a database",
    needs=(IN_MOUNT,),
    help="Starts the service in a trial restore, without a network.",
)
BACKUP_QUERY: Final = _define_command(
    "skep.backup.query",
    "A command that must succeed on the restored data, in the task of a trial restore.",
    since="0.5.0",
)
BACKUP_CHECK: Final = Label(
    name="skep.backup.check",
    type=_CRON,
    topic=BACKUPS,
    since="0.4.0",
    scopes=(LabelScope.SWARM,),
    default="30 4 * * 0",
    may_be_empty=True,
    help="When to check each repository that is in use, and to read a quarter of its data back.",
)
BACKUP_CLUSTER: Final = Label(
    name="skep.backup.cluster",
    type=_CRON,
    topic=BACKUPS,
    since="0.4.0",
    scopes=(LabelScope.SWARM,),
    default="off",
    needs=(Prerequisite(BACKUP_REPOSITORY.name, BACKUP_REPOSITORY.is_set, is_required=False),),
    may_be_empty=True,
    help="When to back up the cluster's state and its local images to the swarm's repository.",
)
