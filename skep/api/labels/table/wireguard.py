"""The swarm's labels for WireGuard between its nodes."""

from __future__ import annotations

from typing import Final

from skep.api.labels.row import Label, LabelScope, Topic
from skep.api.labels.value_types import MAX_PORT, duration, integer, match, or_off, switch
from skep.api.types.networking.wireguard import DEFAULT_WIREGUARD_PORT

WIREGUARD_SETTINGS: Final = Topic("WireGuard settings", "reference/wireguard.md", "skep.wireguard.")

WIREGUARD: Final = Label(
    name="skep.wireguard",
    type=switch("on", "off", lambda text: match("on|off", text)[0] == "on"),
    topic=WIREGUARD_SETTINGS,
    since="0.4.0",
    scopes=(LabelScope.SWARM,),
    default="off",
    may_be_empty=True,
    help="Encrypts the traffic between nodes. Only `skep wireguard disable` turns it off again.",
)
WIREGUARD_PORT: Final = Label(
    name="skep.wireguard.port",
    type=integer(1, MAX_PORT, f"a port from 1 to {MAX_PORT}"),
    topic=WIREGUARD_SETTINGS,
    since="0.4.0",
    scopes=(LabelScope.SWARM,),
    default=str(DEFAULT_WIREGUARD_PORT),
    may_be_empty=True,
    help="The UDP port of WireGuard on every node. It cannot change while traffic uses it.",
)
WIREGUARD_KEY_ROTATION: Final = Label(
    name="skep.wireguard.key-rotation",
    type=or_off(duration("1m", example="12h or 30d"), None, "off never"),
    topic=WIREGUARD_SETTINGS,
    since="0.4.0",
    scopes=(LabelScope.SWARM,),
    default="30d",
    may_be_empty=True,
    help="How long a node uses a key before it makes a new one.",
)
