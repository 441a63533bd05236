"""Validate a node's WireGuard configuration. One invalid peer does not affect the others."""

from __future__ import annotations

import re
from ipaddress import IPv4Address
from typing import Final, NamedTuple

from msgspec.structs import replace

from engine.wireguard.core.addresses import RELAY_SLOTS, normalize_endpoint
from skep.api.errors import InvalidArgument
from skep.api.types.networking.wireguard import (
    WIREGUARD_NODE_SUBNET,
    WireGuardConfig,
    WireGuardPeer,
)

MAX_ENDPOINTS: Final = 8

# 32 bytes in base64. The last character carries only four bits.
_KEY: Final = re.compile(r"[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=")


class UsablePeers(NamedTuple):
    """The peers to configure, and a message for each peer or field that is left out."""

    peers: tuple[WireGuardPeer, ...]
    faults: tuple[str, ...]


def check_config(config: WireGuardConfig) -> None:
    """Reject a configuration whose own address, ports or slot are invalid: InvalidArgument."""
    if not _is_node_address(config.Address):
        raise InvalidArgument(
            f"the WireGuard address {config.Address!r} is not in {WIREGUARD_NODE_SUBNET}"
        )
    for port in (config.Port, config.DataPathPort):
        if not 0 < port < 1 << 16:
            raise InvalidArgument(f"invalid port {port}: it must be from 1 to 65535")
    if config.RelaySlot and config.RelaySlot not in RELAY_SLOTS:
        raise InvalidArgument(f"invalid relay slot {config.RelaySlot}: it must be from 0 to 15")


def select_peers(config: WireGuardConfig, own_key: str) -> UsablePeers:
    """Return the peers whose addresses, keys and slots are valid and unique.

    WireGuard identifies a peer by its key, so a next key never displaces a key that is in use.
    """
    addresses, keys, slots = {config.Address}, {own_key}, {config.RelaySlot}
    valid, peers, faults = [], [], []
    for peer in config.Peers:
        if not _is_node_address(peer.Address) or peer.Address in addresses:
            faults.append(_describe_fault(peer, "its address"))
        elif not is_key(peer.PublicKey) or peer.PublicKey in keys:
            faults.append(_describe_fault(peer, "its key"))
        else:
            addresses.add(peer.Address)
            keys.add(peer.PublicKey)
            valid.append(peer)
    for peer in valid:
        next_key = "" if peer.NextPublicKey == peer.PublicKey else peer.NextPublicKey
        if next_key and (not is_key(next_key) or next_key in keys):
            faults.append(_describe_fault(peer, "its next key"))
            next_key = ""
        slot = peer.RelaySlot
        if slot and (slot not in RELAY_SLOTS or slot in slots):
            faults.append(_describe_fault(peer, "its relay slot"))
            slot = 0
        keys.add(next_key)
        slots.add(slot)
        endpoints = dict.fromkeys(map(normalize_endpoint, peer.Endpoints[:MAX_ENDPOINTS]))
        if "" in endpoints:
            faults.append(f"an endpoint of node {_get_name(peer)} is not an IP address and a port")
        usable = tuple(filter(None, endpoints))
        peers.append(replace(peer, NextPublicKey=next_key, RelaySlot=slot, Endpoints=usable))
    return UsablePeers(tuple(peers), tuple(faults))


def is_key(text: str) -> bool:
    """Return whether a text is a public or a private key."""
    return _KEY.fullmatch(text) is not None


def _is_node_address(address: str) -> bool:
    try:
        return IPv4Address(address) in WIREGUARD_NODE_SUBNET
    except ValueError:
        return False


def _describe_fault(peer: WireGuardPeer, field: str) -> str:
    return f"node {_get_name(peer)}: {field} is invalid, or belongs to another node"


def _get_name(peer: WireGuardPeer) -> str:
    return peer.Name or peer.NodeID
