"""The labels that give tasks privileges on their node, an API socket, or an identity."""

from __future__ import annotations

import re
from typing import Final

from msgspec.structs import replace

from skep.api.labels.row import Access, Label, Prerequisite, Topic, requires_opt_in
from skep.api.labels.value_types import BOOLEAN, ValueType, duration, sequence, text

PRIVILEGES: Final = Topic("privileges of services", "reference/privileges.md", "skep.host.")
SOCKETS: Final = Topic("limited sockets", "reference/privileges.md#limited-sockets", "skep.socket.")
IDENTITY: Final = Topic("identity tokens", "reference/identity.md")

RESERVED_DEVICES: Final = "reserved"
"""An entry of `HOST_DEVICES`: the devices named by the task's generic resource reservations."""
TOKEN_DIR: Final = "/run/identity"  # noqa: S105 - not a password
SYNC_AUDIENCE: Final = "skep-sync"
"""The audience with which the leader logs in to Vault. Tasks may not use it."""

_CDI_NAME: Final = r"[A-Za-z][\w.-]*/[A-Za-z][\w.-]*=[\w.:-]+"
_PATH: Final = r"/[!-+\--9;-~]*"  # printable ASCII without commas and colons
DEVICE: Final = re.compile(rf"{_CDI_NAME}|{_PATH}(?::{_PATH})?(?::[rwm]{{1,3}})?", re.ASCII)
"""A device in the syntax of `docker run --device`."""

_MAX_LIST_LENGTH: Final = 4096
_NAME: Final = r"[A-Za-z0-9][A-Za-z0-9_.-]{0,127}"
_AUDIENCE: Final = text(
    "one audience without spaces or commas, such as sts.amazonaws.com", r"[!-+\--~]{1,512}"
)


def _list_of(pattern: str, hint: str, words: tuple[str, ...] = ()) -> ValueType[tuple[str, ...]]:
    def parse(value: str) -> tuple[str, ...]:
        if len(value) > _MAX_LIST_LENGTH:
            raise ValueError(f"the value is longer than {_MAX_LIST_LENGTH} characters")
        # A comma before a category belongs to an SELinux level, as in s0:c100,c200.
        parts = re.split(r",(?!c[0-9])|\n", value)
        entries = tuple(dict.fromkeys(filter(None, map(str.strip, parts))))
        for entry in entries:
            if not re.fullmatch(pattern, entry, re.ASCII):
                raise ValueError(f"{entry[:100]!r} is invalid: write {hint}")
        return entries

    return sequence(hint, parse, words)


def _parse_audience(value: str) -> str:
    if value == SYNC_AUDIENCE:
        raise ValueError(f"{SYNC_AUDIENCE} is reserved for the managers")
    return _AUDIENCE.parse(value)


HOST_PRIVILEGED: Final = Label(
    name="skep.host.privileged",
    type=BOOLEAN,
    topic=PRIVILEGES,
    since="0.3.0",
    access=Access.PRIVILEGE,
    default="false",
    replaces_tasks=True,
    may_be_empty=True,
    help="Runs the tasks as `docker run --privileged` does.",
)
HOST_DEVICES: Final = Label(
    name="skep.host.devices",
    type=_list_of(
        f"{RESERVED_DEVICES}|{DEVICE.pattern}",
        f"/dev/NAME[:/dev/TARGET][:rwm], VENDOR/CLASS=NAME or {RESERVED_DEVICES}",
        (RESERVED_DEVICES,),
    ),
    topic=PRIVILEGES,
    since="0.3.0",
    access=Access.PRIVILEGE,
    needs=(Prerequisite(f"--generic-resource, if it lists {RESERVED_DEVICES}"),),
    replaces_tasks=True,
    is_public=True,
    help="The host devices to add to the tasks, as with `docker run --device`.",
)
HOST_DEVICE_RULES: Final = Label(
    name="skep.host.device-cgroup-rules",
    type=_list_of(
        r"[acb] (?:[0-9]{1,10}|\*):(?:[0-9]{1,10}|\*) [rwm]{1,3}",
        "TYPE MAJOR:MINOR ACCESS, as in c 188:* rw",
    ),
    topic=PRIVILEGES,
    since="0.3.0",
    access=Access.PRIVILEGE,
    replaces_tasks=True,
    is_public=True,
    help="The devices that the tasks may open, as with `docker run --device-cgroup-rule`.",
)
HOST_GPUS: Final = Label(
    name="skep.host.gpus",
    type=text(
        "all, a number, or device=ID,ID",
        r"(?a)all|[1-9][0-9]{0,3}|device=[\w.:-]{1,128}(?:,[\w.:-]{1,128}){0,63}",
    ),
    topic=PRIVILEGES,
    since="0.3.0",
    access=Access.PRIVILEGE,
    replaces_tasks=True,
    may_be_empty=True,
    is_public=True,
    help="The GPUs to add to the tasks, as with `docker run --gpus`.",
)
HOST_NAMESPACES: Final = Label(
    name="skep.host.namespaces",
    type=_list_of(
        "pid|ipc|uts|userns|cgroup",
        "pid, ipc, uts, userns or cgroup; for the node's network, use the network host",
        ("pid", "ipc", "uts", "userns", "cgroup"),
    ),
    topic=PRIVILEGES,
    since="0.3.0",
    access=Access.PRIVILEGE,
    replaces_tasks=True,
    is_public=True,
    help="The namespaces that the tasks share with their node, as with `docker run --pid=host`.",
)
HOST_SECURITY_OPTIONS: Final = Label(
    name="skep.host.security-opt",
    type=_list_of(
        r"(?:seccomp|systempaths)=unconfined|apparmor=[\w./-]+"
        r"|label=(?:disable|(?:user|role|type|level):[\w.:,-]+)"
        r"|(?:no-new-privileges|writable-cgroups)(?:=true|=false)?",
        "seccomp=unconfined, systempaths=unconfined, apparmor=PROFILE, label=OPTION, "
        "writable-cgroups or no-new-privileges",
    ),
    topic=PRIVILEGES,
    since="0.3.0",
    access=Access.PRIVILEGE,
    replaces_tasks=True,
    is_public=True,
    help="The tasks' security options, as with `docker run --security-opt`.",
)

SOCKET_ROLE: Final = Label(
    name="skep.socket.role",
    type=text("the name of a role, such as viewer", _NAME),
    topic=SOCKETS,
    since="0.3.0",
    access=Access.PRIVILEGE,
    replaces_tasks=True,
    may_be_empty=True,
    is_public=True,
    help="Mounts an API socket that is limited to this role, either built in or from the policy.",
)
SOCKET_SCOPE: Final = Label(
    name="skep.socket.scope",
    type=text("the name of a scope, or * for the whole cluster", rf"\*|{_NAME}"),
    topic=SOCKETS,
    since="0.3.0",
    access=Access.PRIVILEGE,
    default_note="the scope of the service's stack",
    needs=(requires_opt_in(SOCKET_ROLE),),
    replaces_tasks=True,
    may_be_empty=True,
    is_public=True,
    help="The scope in which the socket's role applies.",
)
SOCKET_PATH: Final = Label(
    name="skep.socket.path",
    type=text(
        "an absolute path of up to 107 characters, such as /var/run/docker.sock",
        # The path of a Unix socket has at most 107 bytes.
        r"(?=.{2,107}\Z)(?:/[A-Za-z0-9_][A-Za-z0-9_.-]*)+",
    ),
    topic=SOCKETS,
    since="0.3.0",
    access=Access.PRIVILEGE,
    default="/var/run/docker.sock",
    needs=(requires_opt_in(SOCKET_ROLE),),
    replaces_tasks=True,
    may_be_empty=True,
    is_public=True,
    help="The socket's path in the container.",
)

IDENTITY_AUDIENCE: Final = Label(
    name="skep.identity.audience",
    type=replace(_AUDIENCE, parse=_parse_audience),
    topic=IDENTITY,
    since="0.3.0",
    access=Access.USER,
    replaces_tasks=True,
    may_be_empty=True,
    is_public=True,
    help="Gives each task a JWT with this `aud` claim, which names its only intended recipient.",
)
IDENTITY_FILE: Final = Label(
    name="skep.identity.file",
    type=text(
        f"the name of a file in {TOKEN_DIR}, without the directory",
        "[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}",
    ),
    topic=IDENTITY,
    since="0.3.0",
    access=Access.USER,
    default="token",
    needs=(requires_opt_in(IDENTITY_AUDIENCE),),
    replaces_tasks=True,
    may_be_empty=True,
    is_public=True,
    help=f"The name of the token's file in `{TOKEN_DIR}`.",
)
IDENTITY_LIFETIME: Final = Label(
    name="skep.identity.lifetime",
    type=duration("10s", "24h", "15m"),
    topic=IDENTITY,
    since="0.3.0",
    access=Access.USER,
    default="1h",
    needs=(requires_opt_in(IDENTITY_AUDIENCE),),
    replaces_tasks=True,
    may_be_empty=True,
    help="How long a token is valid. The node replaces it before it expires.",
)
