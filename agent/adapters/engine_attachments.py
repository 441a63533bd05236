"""Lets the engine reserve addresses on the cluster's networks with the managers."""

from __future__ import annotations

from collections.abc import Sequence

from agent.overlay.sync import NodeOverlays
from api.errors import NotFound, Unsupported
from engine.ports.attachments import AddressGrant


class WishNotObeyed(Unsupported):
    """The managers' version does not accept requested addresses."""

    def __init__(self) -> None:
        super().__init__(
            "the managers cannot assign a requested address: upgrade them, or request none"
        )


class ManagerAttachments:
    """Fulfils the engine's `Attachments` through the node's session."""

    def __init__(self, overlays: NodeOverlays) -> None:
        self._overlays = overlays

    async def attach(
        self, container_id: str, network: str, names: Sequence[str], addresses: Sequence[str]
    ) -> AddressGrant | None:
        """Return a container's addresses on a network; None if the cluster has no such network."""
        try:
            place = await self._overlays.attach(container_id, network, names, addresses)
        except NotFound:
            return None
        bare = tuple(each.partition("/")[0] for each in place.addresses)
        if not set(addresses) <= set(bare):
            raise WishNotObeyed
        return AddressGrant(place.network.ID, bare)

    def detached(self) -> None:
        """Record that a container left a network."""
        self._overlays.detached()
