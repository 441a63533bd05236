"""Derive the veth names and MAC addresses of containers' interfaces."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Sequence
from ipaddress import IPv4Address, IPv6Address

from skep.api.errors import InvalidArgument

# Prefix of the dummy interfaces for macvlan networks without a parent.
DUMMY_PREFIX = "dm-"
# Prefix of the interface for WireGuard between the nodes.
WIREGUARD_PREFIX = "skepwg"
# The bridge of an overlay network, in the network's own namespace.
OVERLAY_BRIDGE = "br0"
_HOST_LINK = re.compile(r"veth[0-9a-f]{10}")


def host_link_name(container_id: str, network_id: str) -> str:
    """Return a deterministic name for a veth's host end that fits IFNAMSIZ (15 characters)."""
    digest = hashlib.sha256(f"{container_id}/{network_id}".encode()).hexdigest()
    return f"veth{digest[:10]}"


def is_host_link(name: str) -> bool:
    """Return whether an interface name has the format that `host_link_name` generates."""
    return _HOST_LINK.fullmatch(name) is not None


def mac_from_ipv4(address: str) -> str:
    """Derive a MAC address from an IPv4 address by prefixing its four bytes with 02:42.

    The mapping is fixed, so ARP caches stay valid when another container reuses the address.
    """
    return mac_from_bytes(IPv4Address(address).packed)


def derive_endpoint_mac(addresses: Sequence[str]) -> str:
    """Derive an overlay endpoint's MAC address from its IPs, so that all nodes agree on it."""
    for address in addresses:
        if ":" not in address:
            return mac_from_ipv4(address)
    return mac_from_bytes(hashlib.sha256(IPv6Address(addresses[0]).packed).digest())


def mac_from_bytes(seed: bytes) -> str:
    """Return the locally administered MAC address 02:42 plus the first four bytes of `seed`."""
    return ":".join(f"{byte:02x}" for byte in (0x02, 0x42, *seed[:4]))


def parse_mac(text: str) -> str:
    """Return a MAC address in lower case with colons. Errors: InvalidArgument."""
    octets = text.lower().replace("-", ":").split(":")
    is_valid = len(octets) == 6 and all(
        len(octet) == 2 and all(digit in "0123456789abcdef" for digit in octet) for octet in octets
    )
    if not is_valid:
        raise InvalidArgument(f"invalid MAC address: {text}")
    return ":".join(octets)
