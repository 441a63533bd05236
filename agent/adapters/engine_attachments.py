"""Reserve addresses on attachable overlay networks for the engine's standalone containers."""

from __future__ import annotations

from collections.abc import Sequence

from agent.overlay.sync import OverlaySync
from engine.ports.attachments import AssignedAddresses
from skep.api.errors import NotFound, Unsupported


class StaticAddressUnsupported(Unsupported):
    """The managers are too old to assign a static IP address."""

    def __init__(self) -> None:
        super().__init__(
            "the managers cannot assign a requested address: upgrade them, or request none"
        )


class ManagerAttachments:
    """Implements the engine's `Attachments` through the node's session."""

    def __init__(self, overlays: OverlaySync) -> None:
        self._overlays = overlays

    async def attach(
        self, container_id: str, network: str, names: Sequence[str], addresses: Sequence[str]
    ) -> AssignedAddresses | None:
        """Return a container's addresses on a network; None if the cluster has no such network."""
        try:
            attachment = await self._overlays.attach(container_id, network, names, addresses)
        except NotFound:
            return None
        ips = tuple(address.partition("/")[0] for address in attachment.addresses)
        # Without addresses from the managers, this node assigns them.
        if ips and not set(addresses) <= set(ips):
            raise StaticAddressUnsupported
        return AssignedAddresses(attachment.network.ID, ips)

    def release_unused(self, container_id: str) -> None:
        """Notify the overlay sync that a container left a network, so its address is released."""
        self._overlays.on_detached(container_id)

    async def wait_for_release(self, container_id: str | None) -> None:
        """Wait for the requested releases of a container, or of all."""
        await self._overlays.wait_for_release(container_id)
