"""The state of WireGuard in the cluster, as `GET /cluster/wireguard` returns it."""

from __future__ import annotations

from msgspec import Struct, field

from skep.api.types.networking.wireguard import DEFAULT_WIREGUARD_PORT, WireGuardPhase


class WireGuardNodeStatus(Struct, frozen=True, kw_only=True):
    """A node with an engine. Peers are named by their node ids; peers that are down are omitted.

    IsReady:         its interface has worked, so it may get tasks with networks.
    IsDown:          it is down and carries no traffic, so nothing waits for it.
    HasReport:       it has reported its current state. Otherwise the later fields are empty.
    Implementation:  "kernel" or "wireguard-go"; "" without an interface.
    RelayedPeers:    maps each peer that it reaches through a relay to that relay.
    Error:           why its interface does not work.
    """

    NodeID: str
    Name: str
    Address: str = ""
    PublicKey: str = ""
    KeyCreatedAt: str = ""
    IsRotating: bool = False
    Endpoints: list[str] = field(default_factory=list)
    IsRelay: bool = False
    IsReady: bool = False
    IsDown: bool = False
    HasReport: bool = False
    Implementation: str = ""
    DirectPeerCount: int = 0
    RelayedPeers: dict[str, str] = field(default_factory=dict)
    UnreachablePeers: list[str] = field(default_factory=list)
    Error: str = ""


class WireGuardStatus(Struct, frozen=True, kw_only=True):
    """The cluster's phase, and its nodes by name.

    IsEnabled:    the setting, which `Phase` follows step by step.
    IsEncrypted:  every node that may carry traffic sends and accepts it only inside WireGuard.
    WaitingFor:   what delays the switch or a key rotation, in sentences; empty once both are done.
    """

    IsEnabled: bool = False
    Phase: WireGuardPhase = WireGuardPhase.OFF
    IsEncrypted: bool = False
    Port: int = DEFAULT_WIREGUARD_PORT
    WaitingFor: list[str] = field(default_factory=list)
    Nodes: list[WireGuardNodeStatus] = field(default_factory=list)


class WireGuardSupport(Struct, frozen=True, kw_only=True):
    """Whether a node can switch WireGuard on and off.

    Problem:            what it lacks to run WireGuard; "" if nothing.
    IsDataPathBlocked:  its own firewall drops the overlay networks' packets outside WireGuard.
    """

    Problem: str = ""
    IsDataPathBlocked: bool = False
