"""Compute the MTU of the interface and of its routes."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

# Some clouds configure 9,000 bytes, which the internet does not carry.
_MAX_UNDERLAY_MTU: Final = 1500
_OVERHEAD_BYTES: Final = {4: 60, 6: 80}
# WireGuard pads each packet to a multiple of this size, but not beyond the interface's MTU.
_PADDING_BYTES: Final = 16

MIN_MTU: Final = 1008
DEFAULT_MTU: Final = _MAX_UNDERLAY_MTU - _OVERHEAD_BYTES[4]


def compute_link_mtu(underlay_mtu: int, ip_version: int) -> int:
    """Return the interface's MTU for the MTU of the route to an endpoint."""
    return max(min(underlay_mtu, _MAX_UNDERLAY_MTU) - _OVERHEAD_BYTES[ip_version], MIN_MTU)


def compute_route_mtu(link_mtu: int, measured: Iterable[int]) -> int:
    """Return the routes' MTU, given the largest packet that has reached each peer."""
    narrowest = min(measured, default=link_mtu)
    return link_mtu if narrowest >= link_mtu else narrowest - narrowest % _PADDING_BYTES


def list_probe_sizes(link_mtu: int) -> list[int]:
    """Return every size that the routes' MTU can have."""
    return [*range(MIN_MTU, link_mtu, _PADDING_BYTES), link_mtu]
