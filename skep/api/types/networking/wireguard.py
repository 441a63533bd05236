"""WireGuard between the nodes: what the leader tells a node, and what the node reports."""

from __future__ import annotations

from enum import StrEnum
from ipaddress import IPv4Network, ip_address
from typing import Final

from msgspec import Struct

DEFAULT_WIREGUARD_PORT: Final = 51820

WIREGUARD_BLOCK: Final = IPv4Network("251.0.0.0/12")
"""All addresses inside WireGuard. The block is reserved, so no machine of the user has one."""

WIREGUARD_NODE_SUBNET: Final = IPv4Network("251.0.0.0/16")
"""The nodes' own addresses. Each further /16 of the block has their addresses behind one relay."""


def is_wireguard_address(address: str) -> bool:
    """Return whether a host is an IP address inside WireGuard."""
    try:
        return ip_address(address) in WIREGUARD_BLOCK
    except ValueError:
        return False


class WireGuardPhase(StrEnum):
    """How far the traffic between nodes has moved into WireGuard.

        off ◄──► preparing ◄──► switching ◄──► on

    | phase     | the interface | a node sends     | a node accepts |
    | off       | is absent     | directly         | direct traffic |
    | preparing | is up         | directly         | both           |
    | switching | is up         | inside WireGuard | both           |
    | on        | is up         | inside WireGuard | only WireGuard |

    Nodes in neighbouring phases understand each other. So the leader takes one step at a time, in
    either direction, and only after all nodes have confirmed the current phase.
    """

    OFF = "off"
    PREPARING = "preparing"
    SWITCHING = "switching"
    ON = "on"

    @property
    def carries_traffic(self) -> bool:
        """Whether nodes send their traffic inside WireGuard."""
        return self in (WireGuardPhase.SWITCHING, WireGuardPhase.ON)


class WireGuardPeer(Struct, frozen=True, kw_only=True):
    """Another node. Keys are in base64, as `wg` prints them.

    NextPublicKey:  the key that the node is about to use; "" outside a rotation.
    Endpoints:      each host:port at which the node may be reachable, the most likely first.
    RelaySlot:      from 1 to 15 if the node passes packets on for others; otherwise 0.
    """

    NodeID: str
    Name: str = ""
    Address: str
    PublicKey: str
    NextPublicKey: str = ""
    Endpoints: tuple[str, ...] = ()
    RelaySlot: int = 0


class WireGuardConfig(Struct, frozen=True, kw_only=True):
    """A node's own address, port and relay slot, all its peers, and the cluster's phase."""

    Address: str
    Phase: WireGuardPhase = WireGuardPhase.ON
    Port: int = DEFAULT_WIREGUARD_PORT
    DataPathPort: int = 4789  # the swarm's VXLAN port, which the interface accepts
    RelaySlot: int = 0
    Peers: tuple[WireGuardPeer, ...] = ()


class WireGuardRoute(StrEnum):
    """How a node reaches a peer."""

    DIRECT = "direct"
    RELAYED = "relayed"
    UNREACHABLE = "unreachable"


class WireGuardPeerStatus(Struct, frozen=True, kw_only=True):
    """A node's view of one peer. `RelayID` is the node in between, for a relayed peer."""

    NodeID: str
    Route: WireGuardRoute
    Endpoint: str = ""
    RelayID: str = ""
