"""Fit the packets of overlay networks into the smallest link between the nodes.

The *link MTU* is the size of the largest packet that passes between any two machines.
"""

from __future__ import annotations

from typing import Final

from engine.core.overlay.overlay import default_mtu

_MIN_IPV6_MTU: Final = 1280
# ESP pads its payload to a multiple of this, which its overhead does not include.
_ESP_ALIGNMENT_BYTES: Final = 4


def compute_inner_mtu(node_address: str, link_mtu: int, *, is_encrypted: bool) -> int:
    """Return the size of a container's largest packet that fits into the link MTU."""
    if is_encrypted:
        link_mtu -= link_mtu % _ESP_ALIGNMENT_BYTES
    return default_mtu(node_address, is_encrypted=is_encrypted, link_mtu=link_mtu)


def fit_to_family(mtu: int, version: int) -> int:
    """Return the lowest MTU from `mtu` upwards that an IP version allows; 0 stays 0."""
    return max(mtu, _MIN_IPV6_MTU) if mtu and version == 6 else mtu
