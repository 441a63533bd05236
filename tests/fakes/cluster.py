"""A fake cluster for the engine, with one overlay network that containers can attach to."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from engine.overlay.networks import put_overlay
from engine.ports.cluster import AssignedAddresses
from skep.api.errors import Internal
from tests.fakes.node import Daemon
from tests.fakes.overlay import overlay_network

SHOP = overlay_network("shop", "shop_net", ("10.0.7.0/24", 4097), internal=True)


class FakeAttachments:
    """Grants every request for an address on the network, and counts detachments."""

    def __init__(self, daemon: Daemon) -> None:
        self.daemon = daemon
        self.detach_count = 0
        self.unreleased: set[str] = set()
        self.requested_addresses: list[str] = []
        self.failing = False
        self.attach_requested = asyncio.Event()
        self.may_respond = asyncio.Event()
        self.may_respond.set()

    async def attach(
        self, container_id: str, network: str, names: Sequence[str], addresses: Sequence[str]
    ) -> AssignedAddresses | None:
        """Create the network on the node, and return an address on it."""
        del container_id, names
        self.requested_addresses += addresses
        self.attach_requested.set()
        await self.may_respond.wait()
        await put_overlay(self.daemon.overlay, SHOP)
        if self.failing:
            raise Internal("cut off")
        granted = tuple(addresses) or ("10.0.7.2",)
        return AssignedAddresses("shop", granted) if network in {"shop", "shop_net"} else None

    def release_unused(self, container_id: str) -> None:
        """Count the call."""
        self.detach_count += 1
        self.unreleased.add(container_id)

    async def wait_for_release(self, container_id: str | None) -> None:
        """Complete the release."""
        self.unreleased -= self.unreleased if container_id is None else {container_id}
