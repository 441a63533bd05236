"""In-memory state of IPsec encryption between nodes. Not thread-safe."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

from msgspec import Struct

from engine.core.overlay.esp import Associations, TunnelPath
from engine.networks.record import OverlayRecord
from skep.api.types.overlay import OverlayKey


class EncryptionSpec(Struct, frozen=True):
    """The desired IPsec configuration.

    tunnels:  the (VNI, UDP port) of each encrypted tunnel.
    paths:    the (local address, peer address, UDP port) of each peer.
    keys:     the managers' keys, or None until they have been received.
    """

    tunnels: frozenset[tuple[int, int]]
    paths: frozenset[TunnelPath]
    keys: tuple[OverlayKey, ...] | None

    @property
    def vnis(self) -> set[int]:
        """The VXLAN ids of the tunnels."""
        return {vni for vni, _ in self.tunnels}

    @property
    def ports(self) -> set[int]:
        """The UDP ports of the tunnels; in practice a single one."""
        return {port for _, port in self.tunnels}


@dataclass(slots=True)
class EncryptionState:
    """Encrypted networks by id, their keys, and the spec last applied to the kernel.

    inherited:  the previous daemon's security associations, used until the managers send the keys.
    on_use:     called before a network is encrypted, so that the keeper starts watching IPsec.
    """

    networks: dict[str, OverlayRecord] = field(default_factory=dict)
    keys: tuple[OverlayKey, ...] | None = None
    applied: EncryptionSpec | None = field(
        default_factory=lambda: EncryptionSpec(frozenset(), frozenset(), None)
    )
    inherited: Associations | None = None
    on_use: Callable[[], None] = lambda: None
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
