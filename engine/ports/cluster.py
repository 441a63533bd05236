"""The swarm's status and volumes, which the engine serves but does not manage."""

from __future__ import annotations

from typing import Protocol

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
    """The cluster volumes as one request's user sees them; the agent implements it."""

    async def extend_list(self, local: VolumeListResponse, filters: Filters) -> VolumeListResponse:
        """Add the matching cluster volumes to a list, or a warning if they are unavailable."""
        ...

    async def find(self, ref: str) -> Volume | None:
        """Return a cluster volume; None if there is none, or if the manager does not answer."""
        ...

    async def forward(self, ref: str, body: bytes = b"") -> Response:
        """Forward the request for `/volumes/{ref}` to the managers. Errors: Unavailable."""
        ...
