"""The node's WireGuard interface and keys, as `engine/wireguard` provides them."""

from __future__ import annotations

from typing import Protocol

from engine.wireguard.keys import PublicKeys
from skep.api.types.monitoring.node_health import NodeProblem
from skep.api.types.networking.wireguard import WireGuardConfig, WireGuardPeerStatus
from skep.process.notifier import Notifier


class WireGuardDevice(Protocol):
    """The interface and its keys. `changed` is notified after any change. Errors: SkepError."""

    changed: Notifier
    keys: PublicKeys
    config: WireGuardConfig | None

    @property
    def implementation(self) -> str:
        """Either "kernel" or "wireguard-go"; "" without an interface."""
        ...

    @property
    def mtu(self) -> int:
        """The size of the largest packet that fits the paths to all peers; 0 while it is off."""
        ...

    def list_peers(self) -> tuple[WireGuardPeerStatus, ...]:
        """Return the status of each peer."""
        ...

    def list_problems(self) -> list[NodeProblem]:
        """Return the current problems."""
        ...

    async def load_keys(self) -> PublicKeys:
        """Return the public keys; the first call creates the node's key."""
        ...

    async def prepare_next_key(self) -> PublicKeys:
        """Create the next key, unless it exists."""
        ...

    async def commit_next_key(self, public_key: str) -> PublicKeys:
        """Start to use the next key."""
        ...

    async def apply(self, config: WireGuardConfig) -> None:
        """Save a configuration, and make the interface match it."""
        ...

    async def remove(self) -> None:
        """Remove the interface, the configuration and the keys."""
        ...
