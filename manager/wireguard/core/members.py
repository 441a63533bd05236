"""Each node's stored part of WireGuard: its address, keys, endpoints and readiness."""

from __future__ import annotations

import base64
from collections.abc import Container
from ipaddress import ip_address
from typing import Final

from msgspec.structs import replace

from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node, NodeWireGuard
from manager.state.queries.node_status import has_left
from manager.state.refs import get_cluster
from skep.api.errors import Conflict, InvalidArgument
from skep.api.types.networking.wireguard import (
    WIREGUARD_BLOCK,
    WIREGUARD_NODE_SUBNET,
    WireGuardPeer,
)
from skep.api.types.networking.wireguard import WireGuardPhase as Phase
from skep.api.types.nodes import NodeDescription, has_engine
from skep.api.wire_version import supported_version

_KEY_BYTES: Final = 32
_MIN_WIRE_VERSION: Final = 3


def needs_interface(node: Node) -> bool:
    """Return whether a node has an engine, has registered, and has not left."""
    return bool(node.data_path_address) and has_engine(node.description) and not has_left(node)


def lacks_wireguard(description: NodeDescription) -> bool:
    """Return whether a node has an engine of a release before WireGuard."""
    return has_engine(description) and supported_version(description) < _MIN_WIRE_VERSION


def choose_address(last_address: str, used: Container[str]) -> str:
    """Return the first free address after the last one. Errors: Conflict."""
    first, size = WIREGUARD_NODE_SUBNET[0], WIREGUARD_NODE_SUBNET.num_addresses
    start = int(ip_address(last_address)) - int(first) if last_address else 0
    for count in range(1, size + 1):
        offset = (start + count) % size
        if offset % 256 not in (0, 255) and (address := str(first + offset)) not in used:
            return address
    raise Conflict("all WireGuard addresses are in use: remove the nodes that are gone")


def update_membership(tx: Transaction, node_id: str) -> None:
    """Give a node an address if it needs one, or drop its address and keys if it does not."""
    node, cluster = tx.nodes.get(node_id), next(iter(tx.clusters), None)
    if node is None or cluster is None or not has_wrong_membership(node, cluster.wireguard.phase):
        return
    if node.wireguard is not None:
        tx.nodes.update(replace(node, wireguard=None))
        return
    state = cluster.wireguard
    used = {other.wireguard.address for other in tx.nodes.scan() if other.wireguard}
    member = NodeWireGuard(
        address=choose_address(state.last_address, used),
        is_ready=not state.phase.carries_traffic,
        is_encrypted=state.phase is Phase.ON,  # it applies the phase before its first network
    )
    tx.nodes.update(replace(node, wireguard=member))
    tx.clusters.update(replace(cluster, wireguard=replace(state, last_address=member.address)))


def has_wrong_membership(node: Node, phase: Phase) -> bool:
    """Return whether `update_membership` would change a node."""
    return (node.wireguard is not None) != (phase is not Phase.OFF and needs_interface(node))


def change_member(node_id: str, changes: dict[str, object], tx: Transaction) -> None:
    """Change fields of a node's `NodeWireGuard`, unless it has none any more."""
    if (node := tx.nodes.get(node_id)) is not None and node.wireguard is not None:
        tx.nodes.update(replace(node, wireguard=replace(node.wireguard, **changes)))


def store_keys(tx: Transaction, node_id: str, public_key: str, next_public_key: str) -> None:
    """Store the keys that a node has announced. Errors: InvalidArgument, Conflict."""
    member = tx.nodes.require(node_id).wireguard
    if member is None or get_cluster(tx.clusters).wireguard.phase is Phase.OFF:
        return
    keys = {public_key, next_public_key or public_key}
    if public_key == next_public_key or not all(map(_is_key, keys)):
        raise InvalidArgument("it has announced an invalid key")
    for other in tx.nodes.scan():
        theirs = other.wireguard if other.id != node_id else None
        if theirs is not None and keys & {theirs.public_key, theirs.next_public_key}:
            raise Conflict(
                f"it has the same key as {other.display_name}, as after a copy of its files: see "
                "docs/reference/wireguard.md"
            )
    changes: dict[str, object] = {"public_key": public_key, "next_public_key": next_public_key}
    if public_key != member.public_key:
        changes |= {"key_created_ns": tx.now_ns, "needs_new_key": False}
    change_member(node_id, changes, tx)


def _is_key(text: str) -> bool:
    """Accept only one spelling of each key, so that equal keys are equal strings."""
    try:
        key = base64.b64decode(text, validate=True)
    except ValueError:
        return False
    return len(key) == _KEY_BYTES and any(key) and base64.b64encode(key).decode() == text


def choose_source_address(node: Node, seen: str) -> str:
    """Return the address from which a node has connected, if it tells peers anything new."""
    try:
        address = ip_address(seen)
    except ValueError:
        return ""
    address = getattr(address, "ipv4_mapped", None) or address
    is_local = address.is_loopback or address.is_link_local or address in WIREGUARD_BLOCK
    return "" if is_local or str(address) == node.data_path_address else str(address)


def build_peer(node: Node, member: NodeWireGuard, port: int) -> WireGuardPeer:
    """Return a node as the other nodes receive it."""
    hosts = dict.fromkeys(filter(None, (node.data_path_address, member.source_address)))
    return WireGuardPeer(
        NodeID=node.id,
        Name=node.display_name,
        Address=member.address,
        PublicKey=member.public_key,
        NextPublicKey=member.next_public_key,
        Endpoints=tuple(f"[{host}]:{port}" if ":" in host else f"{host}:{port}" for host in hosts),
        RelaySlot=member.relay_slot,
    )
