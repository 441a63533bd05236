"""The labels of replication groups."""

from __future__ import annotations

import re
from typing import Final

from msgspec import Struct

from skep.api.labels.row import Access, Label, Prerequisite, Topic, requires_opt_in
from skep.api.labels.table.services import STATEFUL
from skep.api.labels.value_types import (
    MAX_COMMAND_LENGTH,
    MAX_PORT,
    SHELL_COMMAND,
    ValueType,
    match,
    unquote,
)

REPLICATION: Final = Topic("replication groups", "reference/replication.md", "skep.replication.")


class MemberProbe(Struct, frozen=True, kw_only=True):
    """A shell command in a member's container, or else a GET request to its loopback address."""

    command: str = ""
    port: int = 0
    path: str = ""


def _parse_probe(value: str) -> MemberProbe | None:
    # A mistyped URL would run as a command, and fail on every member.
    if not re.match(r"(?i)https?:|[a-z]+://|[\w.-]*:[0-9]+(/|$)|[0-9]+/", unquote(value)):
        return MemberProbe(command=SHELL_COMMAND.parse(value))
    url = match(r"http://(?:localhost|127\.0\.0\.1)(?::([0-9]{1,5}))?(/[!-~]*)?", unquote(value))
    if not 0 < (port := int(url[1] or 80)) <= MAX_PORT:
        raise ValueError
    return MemberProbe(port=port, path=url[2] or "/")


def _define_probe(name: str, help_text: str, *needs: Prerequisite) -> Label[MemberProbe | None]:
    return Label(
        name=name,
        type=ValueType(
            "probe", "http://localhost:PORT/PATH, or a shell command", _parse_probe, None
        ),
        topic=REPLICATION,
        since="0.5.0",
        access=Access.EXEC,
        needs=needs,
        max_length=MAX_COMMAND_LENGTH,
        replaces_tasks=True,
        is_raw=True,
        help=help_text,
    )


REPLICATION_PRIMARY: Final = _define_probe(
    "skep.replication.primary",
    "The role probe, which passes only on the primary. The service's name and its published "
    "ports lead only to that member.",
    Prerequisite(f"{STATEFUL}=true", STATEFUL.read),
    Prerequisite(
        "the endpoint mode vip: clients would keep the address of a former primary",
        is_met_by_service=lambda spec: not spec.EndpointSpec or spec.EndpointSpec.Mode != "dnsrr",
    ),
)
_IN_GROUP: Final = requires_opt_in(REPLICATION_PRIMARY)
REPLICATION_SYNCED: Final = _define_probe(
    "skep.replication.synced",
    "A probe that passes on a standby that could take over without loss.",
    _IN_GROUP,
)
REPLICATION_LAG: Final = _define_probe(
    "skep.replication.lag",
    "A probe whose output is the number of bytes by which a standby trails the primary.",
    _IN_GROUP,
)
REPLICATION_SWITCHOVER: Final = Label(
    name="skep.replication.switchover",
    type=SHELL_COMMAND,
    topic=REPLICATION,
    since="0.5.0",
    access=Access.EXEC,
    needs=(_IN_GROUP,),
    max_length=MAX_COMMAND_LENGTH,
    is_raw=True,
    help="A command that runs in the primary's task, and hands the role to the member in the slot "
    "`$SKEP_CANDIDATE_SLOT`, whose host name is `$SKEP_CANDIDATE`.",
)
