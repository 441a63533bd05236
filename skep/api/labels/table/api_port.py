"""The labels for the API's TLS port, which `skep cluster tls` sets."""

from __future__ import annotations

import re
from typing import Final

from msgspec.structs import replace

from skep.api.labels.row import Label, LabelScope, Topic
from skep.api.labels.value_types import MAX_PORT, integer, match, sequence, switch
from skep.api.types.auth.api_port import DEFAULT_API_PORT, normalize_server_name

TLS_SETTINGS: Final = Topic(
    "TLS port settings", "guides/use-a-laptop.md#open-the-tls-port", "skep.tls."
)

_MAX_NAMES: Final = 32
_ANY_PORT: Final = integer(1, MAX_PORT, f"a port from 1 to {MAX_PORT}")
_CLUSTER_PORTS: Final = (2377, 2378)
_SWITCH: Final = switch("on", "off", lambda text: match("on|off", text)[0] == "on")


def _parse_port(text: str) -> int:
    if (port := _ANY_PORT.parse(text)) in _CLUSTER_PORTS:
        raise ValueError(f"the nodes need port {port} for each other: choose another")
    return port


def _parse_names(text: str) -> tuple[str, ...]:
    names = tuple(dict.fromkeys(map(normalize_server_name, re.findall(r"[^\s,]+", text))))
    if "" in names or len(names) > _MAX_NAMES:
        raise ValueError
    return names


# An empty value counts as no label, because `skep cluster label` cannot remove labels.
TLS: Final = Label(
    name="skep.tls",
    type=_SWITCH,
    topic=TLS_SETTINGS,
    since="0.4.0",
    scopes=(LabelScope.SWARM,),
    default="off",
    may_be_empty=True,
    help="Opens the API's TLS port on the managers, with certificates from the cluster.",
)
TLS_PORT: Final = Label(
    name="skep.tls.port",
    type=replace(_ANY_PORT, parse=_parse_port),
    topic=TLS_SETTINGS,
    since="0.4.0",
    scopes=(LabelScope.SWARM,),
    default=str(DEFAULT_API_PORT),
    may_be_empty=True,
    help="The TCP port, on all addresses of a node.",
)
TLS_NAMES: Final = Label(
    name="skep.tls.names",
    type=sequence(
        f"up to {_MAX_NAMES} host names or IP addresses, without ports or wildcards", _parse_names
    ),
    topic=TLS_SETTINGS,
    since="0.4.0",
    scopes=(LabelScope.SWARM, LabelScope.NODE),
    max_length=4096,
    may_be_empty=True,
    is_public=True,
    help="Additional names and addresses for the certificates of all managers, or of one node.",
)
TLS_WORKERS: Final = Label(
    name="skep.tls.workers",
    type=_SWITCH,
    topic=TLS_SETTINGS,
    since="0.4.0",
    scopes=(LabelScope.SWARM,),
    default="off",
    may_be_empty=True,
    help="Opens the port on the workers too, for `docker run`, compose and builds.",
)
TLS_DASHBOARD: Final = Label(
    name="skep.tls.dashboard",
    type=_SWITCH,
    topic=TLS_SETTINGS,
    since="0.4.0",
    scopes=(LabelScope.SWARM,),
    default="off",
    may_be_empty=True,
    help="Serves the dashboard at the managers' port.",
)
