"""The swarm's volumes, which the routes of `docker volume` also serve on a manager."""

from __future__ import annotations

from typing import Protocol

from starlette.responses import Response

from skep.api.filters import Filters
from skep.api.types.volumes import Volume, VolumeListResponse


class ClusterVolumes(Protocol):
    """The cluster volumes as one request's user sees them; the agent implements it."""

    async def extend_list(self, local: VolumeListResponse, filters: Filters) -> VolumeListResponse:
        """Add the matching cluster volumes to a list, or else a warning."""
        ...

    async def find(self, ref: str) -> Volume | None:
        """Return a cluster volume; None if there is none, or if the manager does not answer."""
        ...

    async def forward(self, ref: str, body: bytes = b"") -> Response:
        """Let the managers serve the request for `/volumes/{ref}`. Errors: Unavailable."""
        ...
