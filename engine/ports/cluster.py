"""Interfaces to the swarm, which the engine does not manage: status, volumes, images, networks."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from msgspec import Struct
from starlette.responses import Response

from skep.api.filters import Filters
from skep.api.types.swarm import SwarmInfo
from skep.api.types.volumes import Volume, VolumeListResponse


class ClusterProvider(Protocol):
    """Provides the node's swarm status; the agent implements it."""

    def ping_state(self) -> str:
        """Return the `Swarm` header of GET /_ping."""
        ...

    async def info(self) -> SwarmInfo:
        """Return the `Swarm` field of GET /info. Never raises, and returns promptly."""
        ...


class NoCluster:
    """Implements `ClusterProvider` for an engine that is not in a swarm."""

    def ping_state(self) -> str:
        """Return the header's value for an engine without a cluster."""
        return "inactive"

    async def info(self) -> SwarmInfo:
        """Return the field's value for an engine without a cluster."""
        return SwarmInfo()


class ClusterVolumes(Protocol):
    """The cluster volumes visible to the requesting user; the agent implements it."""

    async def extend_list(self, local: VolumeListResponse, filters: Filters) -> VolumeListResponse:
        """Add the matching cluster volumes to a list, or a warning if they are unavailable."""
        ...

    async def find(self, ref: str) -> Volume | None:
        """Return a cluster volume; None if there is none, or if the manager does not answer."""
        ...

    async def forward(self, ref: str, body: bytes = b"") -> Response:
        """Forward the request for `/volumes/{ref}` to the managers. Errors: Unavailable."""
        ...


class ImageObserver(Protocol):
    """Reports the node's images to the managers. The agent provides it in a swarm."""

    def on_change(self) -> None:
        """Note that an image, a name or an owner has changed."""

    async def wait_until_reported(self) -> None:
        """Wait briefly until the managers know all changes, so that any of them resolves a tag."""


class AssignedAddresses(Struct, frozen=True):
    """The addresses (without prefix length) that the managers assigned on one network."""

    network_id: str
    addresses: tuple[str, ...]


class Attachments(Protocol):
    """Requests addresses from the managers. The agent provides it when the node is in a swarm."""

    async def attach(
        self, container_id: str, network: str, names: Sequence[str], addresses: Sequence[str]
    ) -> AssignedAddresses | None:
        """Reserve addresses on a network by id or name; return None if it does not exist.

        `addresses` are optional static addresses, at most one per IP version.

        Errors:  SkepError if the network is not attachable or full, or no manager responds.
        """
        ...

    def release_unused(self, container_id: str) -> None:
        """Request the release of the addresses that a container no longer uses."""

    async def wait_for_release(self, container_id: str | None) -> None:
        """Wait for a container's pending releases (all if None), unless no manager responds."""


class NoAttachments:
    """A no-op `Attachments` for nodes that are not in a swarm."""

    async def attach(
        self, container_id: str, network: str, names: Sequence[str], addresses: Sequence[str]
    ) -> AssignedAddresses | None:
        """Return None."""
        del container_id, network, names, addresses
        return None

    def release_unused(self, container_id: str) -> None:
        """Do nothing."""

    async def wait_for_release(self, container_id: str | None) -> None:
        """Do nothing."""
