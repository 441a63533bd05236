"""The types of VXLAN tunnels that both a network's record and the overlays need."""

from __future__ import annotations

from typing import TypeAlias

from msgspec import Struct

Key: TypeAlias = tuple[int, str]  # (VNI, IP address) or (VNI, MAC address)


class VxlanTunnel(Struct, frozen=True):
    """A subnet of an overlay network in CIDR form, and its VXLAN id."""

    subnet: str
    vni: int
