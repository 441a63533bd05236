"""The messages of the gRPC service `WireGuard`, between the leader and a node."""

from __future__ import annotations

from typing import Final

from msgspec import Struct, field

from skep.api.types.networking.wireguard import WireGuardPeer, WireGuardPhase

MAX_REPORT_BYTES: Final = 1 << 20


class WireGuardWatchRequest(Struct, frozen=True, kw_only=True):
    """Opens a node's stream of updates.

    Digest:     that of the last update that the node has; the same peers are not sent again.
    IsRelayed:  the session passes through another manager, so its source is not the node's.
    """

    SessionID: str
    Digest: bytes = b""
    IsRelayed: bool = False


class WireGuardUpdate(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The cluster's settings, and the changes of its nodes, among them the receiver itself.

    Version:      increases with each change while the same manager leads.
    IsComplete:   `Peers` replaces all earlier peers. A peer without a key has only its address.
    RetiredKey:   if the node uses this public key, it makes its next key and announces it.
    ApprovedKey:  all peers know this next key of the node, which may now use it.
    """

    Version: int
    Phase: WireGuardPhase
    Port: int
    DataPathPort: int
    Digest: bytes
    IsComplete: bool = False
    Peers: tuple[WireGuardPeer, ...] = ()
    RemovedPeers: tuple[str, ...] = ()
    RetiredKey: str = ""
    ApprovedKey: str = ""


class WireGuardReport(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A node's keys and routes, which it sends after each change. Peers are named by node ids.

    Version:         the last update of this session that it has applied; 0 if none.
    Implementation:  "kernel" or "wireguard-go"; "" without an interface.
    Error:           why its interface does not match that update.
    RelayedPeers:    maps each peer that it reaches through a relay to that relay.
    """

    SessionID: str = ""
    Version: int = 0
    PublicKey: str = ""
    NextPublicKey: str = ""
    Implementation: str = ""
    Error: str = ""
    DirectPeerCount: int = 0
    RelayedPeers: dict[str, str] = field(default_factory=dict)
    UnreachablePeers: frozenset[str] = frozenset()
