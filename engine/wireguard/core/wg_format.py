"""Parse the output of `wg show INTERFACE dump`, and build the arguments of `wg set`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

# Keeps a NAT's mapping while the daemon is away. Linux routers forget UDP flows after 30 s.
KEEPALIVE_S: Final = 20

_NONE: Final = "(none)"


class PeerEntry(NamedTuple):
    """A peer of the interface. `handshake_s` is the time of its last handshake, or 0."""

    endpoint: str = ""
    allowed_ips: frozenset[str] = frozenset()
    handshake_s: int = 0
    received_bytes: int = 0


class DeviceState(NamedTuple):
    """The interface's public key, its UDP port, and its peers by public key."""

    public_key: str
    port: int
    peers: Mapping[str, PeerEntry]


class SetPeer(NamedTuple):
    """Create or change a peer. An empty field is left as it is.

    Setting `keepalive` on a new peer makes WireGuard start a handshake at once.
    """

    key: str
    endpoint: str = ""
    allowed_ips: frozenset[str] = frozenset()
    keepalive: bool = False


class RemovePeer(NamedTuple):
    """Remove a peer, with its sessions and its timers."""

    key: str


PeerChange = SetPeer | RemovePeer


def parse_dump(dump: str) -> DeviceState:
    """Parse a dump. The result does not contain the private key."""
    device, *peers = (line.split("\t") for line in dump.splitlines())
    entries = {
        key: PeerEntry(
            endpoint="" if endpoint == _NONE else endpoint,
            allowed_ips=frozenset(allowed_ips.split(",")) - {_NONE},
            handshake_s=int(handshake_s),
            received_bytes=int(received_bytes),
        )
        for key, _, endpoint, allowed_ips, handshake_s, received_bytes, *_ in peers
    }
    return DeviceState(device[1], int(device[2]), entries)


def format_changes(changes: Iterable[PeerChange]) -> list[str]:
    """Return the arguments that make the changes, in order."""
    arguments = []
    for change in changes:
        arguments += ["peer", change.key]
        if isinstance(change, RemovePeer):
            arguments.append("remove")
            continue
        if change.endpoint:
            arguments += ["endpoint", change.endpoint]
        if change.allowed_ips:
            arguments += ["allowed-ips", ",".join(sorted(change.allowed_ips))]
        if change.keepalive:
            arguments += ["persistent-keepalive", str(KEEPALIVE_S)]
    return arguments
