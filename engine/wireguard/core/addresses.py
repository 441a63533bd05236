"""Addresses inside WireGuard, and the endpoints that lead through a relay.

Node 251.0.x.y also has the address 251.K.x.y for each relay slot K, and all nodes route 251.K/16 to
the relay in that slot. A peer whose endpoint is in that subnet gets WireGuard inside WireGuard, so
the relay can neither read nor forge the packets.
"""

from __future__ import annotations

from ipaddress import ip_address
from typing import Final

from skep.api.types.networking.wireguard import WIREGUARD_BLOCK

RELAY_SLOTS: Final = range(1, 16)

_PREFIX: Final = f"{WIREGUARD_BLOCK.network_address.packed[0]}."


def get_slot_address(address: str, slot: int) -> str:
    """Return a node's address behind the relay in a slot; slot 0 gives its own address."""
    return f"{_PREFIX}{slot}.{address.split('.', 2)[2]}"


def get_slot_subnet(slot: int) -> str:
    """Return the subnet of all nodes' addresses in a slot."""
    return f"{_PREFIX}{slot}.0.0/16"


def get_relay_slot(endpoint: str) -> int:
    """Return the slot of the relay through which an endpoint leads; 0 for a direct endpoint."""
    return int(endpoint.split(".")[1]) if endpoint.startswith(_PREFIX) else 0


def get_endpoint_host(endpoint: str) -> str:
    """Return the address of an endpoint, without its port and brackets."""
    return endpoint.rpartition(":")[0].strip("[]")


def normalize_endpoint(endpoint: str) -> str:
    """Return an endpoint as `wg` prints it; "" unless it is a usable IP address with a port."""
    port = endpoint.rpartition(":")[2]
    try:
        address, number = ip_address(get_endpoint_host(endpoint)), int(port)
    except ValueError:
        return ""
    is_usable = not (address.is_unspecified or address.is_multicast or "%" in endpoint)
    if not is_usable or str(address).startswith(_PREFIX) or not 0 < number < 1 << 16:
        return ""
    return f"[{address}]:{number}" if address.version == 6 else f"{address}:{number}"
