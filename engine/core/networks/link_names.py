"""Names and MAC addresses of containers' links."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Sequence
from ipaddress import IPv4Address, IPv6Address

from api.errors import InvalidArgument

# Prefix of the dummy interfaces for macvlan networks without a parent.
DUMMY_PREFIX = "dm-"
# The bridge of an overlay network, in the network's own namespace.
OVERLAY_BRIDGE = "br0"
_HOST_LINK = re.compile(r"veth[0-9a-f]{10}")


def host_link_name(container_id: str, network_id: str) -> str:
    """Return the name of a veth's host end: deterministic, and within IFNAMSIZ (15 characters)."""
    digest = hashlib.sha256(f"{container_id}/{network_id}".encode()).hexdigest()
    return f"veth{digest[:10]}"


def is_host_link(name: str) -> bool:
    """Return whether an interface's name has the form of `host_link_name`, which is unique."""
    return _HOST_LINK.fullmatch(name) is not None


def mac_of(address: str) -> str:
    """Return the MAC address for an IPv4 address: 02:42 and its four bytes.

    An address always has the same MAC, so neighbours' caches stay valid when its owner changes.
    """
    return mac_from(IPv4Address(address).packed)


def mac_of_endpoint(addresses: Sequence[str]) -> str:
    """Return the MAC address of an endpoint on an overlay network; all nodes derive the same."""
    for address in addresses:
        if ":" not in address:
            return mac_of(address)
    return mac_from(hashlib.sha256(IPv6Address(addresses[0]).packed).digest())


def mac_from(seed: bytes) -> str:
    """Return the MAC address of 02:42, locally administered, and four bytes."""
    return ":".join(f"{byte:02x}" for byte in (0x02, 0x42, *seed[:4]))


def parse_mac(text: str) -> str:
    """Return a MAC address in lower case with colons. Errors: InvalidArgument."""
    digits = text.lower().replace("-", ":").split(":")
    is_valid = len(digits) == 6 and all(
        len(octet) == 2 and all(digit in "0123456789abcdef" for digit in octet) for octet in digits
    )
    if not is_valid:
        raise InvalidArgument(f"invalid MAC address: {text}")
    return ":".join(digits)
