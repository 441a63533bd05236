"""Forward `docker volume` requests for cluster volumes to the local manager."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass
from http import HTTPStatus
from typing import Final, TypeVar
from urllib.parse import quote

import msgspec
from msgspec.structs import replace
from starlette.requests import Request
from starlette.responses import Response

from agent.swarm.ports.manager import LocalManagerClient, ManagerRequest, fetch
from engine.core.volume import matches_name
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Unavailable
from skep.api.filters import Filters, passes_label_filters
from skep.api.http.principals import (
    build_principal_headers,
    delegate_audit,
    get_principal,
    get_rights,
)
from skep.api.types.volumes import Volume, VolumeListResponse

T = TypeVar("T")

_READ_TIMEOUT_S: Final = 5.0
_NO_RESPONSE_WARNING: Final = (
    "cluster volumes are not listed, because the local manager does not answer"
)


@dataclass(frozen=True, slots=True)
class ManagerVolumes:
    """Implements `ClusterVolumes`."""

    manager: LocalManagerClient
    request: Request

    async def extend_list(self, local: VolumeListResponse, filters: Filters) -> VolumeListResponse:
        """Append the matching cluster volumes, or a warning if the manager does not respond."""
        response = await self._read("/volumes", VolumeListResponse)
        if response is None:
            return replace(local, Warnings=[*(local.Warnings or ()), _NO_RESPONSE_WARNING])
        matching = [volume for volume in response.Volumes if _matches(volume, filters)]
        return replace(local, Volumes=[*local.Volumes, *sorted(matching, key=lambda v: v.Name)])

    async def find(self, ref: str) -> Volume | None:
        """Return a cluster volume; None if it is not found or the manager does not respond."""
        if not ref or get_rights(self.request.scope) is not UNRESTRICTED:
            return None
        return await self._read(f"/volumes/{quote(ref, safe='')}", Volume)

    async def forward(self, ref: str, body: bytes = b"") -> Response:
        """Forward the request to the managers, which also audit it. Errors: Unavailable."""
        scope = self.request.scope
        headers = [
            *build_principal_headers(get_principal(scope)),
            (b"content-type", b"application/json"),
            (b"content-length", b"%d" % len(body)),
        ]
        target = f"/volumes/{quote(ref, safe='')}?".encode() + scope["query_string"]
        request = ManagerRequest(self.request.method.encode(), target, headers, body)
        response = await fetch(self.manager, request)
        delegate_audit(scope)
        media_type = "application/json" if response.body else None
        return Response(response.body, response.status, media_type=media_type)

    async def _read(self, path: str, response_type: type[T]) -> T | None:
        with suppress(Unavailable, TimeoutError):
            async with asyncio.timeout(_READ_TIMEOUT_S):
                response = await fetch(self.manager, ManagerRequest(b"GET", path.encode()))
            if response.status == HTTPStatus.OK:
                return msgspec.json.decode(response.body, type=response_type)
        return None


def _matches(volume: Volume, filters: Filters) -> bool:
    # Never list a cluster volume as dangling: it has no task while it moves between nodes, and
    # scripts remove all dangling volumes.
    return (
        not filters.flag("dangling")
        and volume.Driver in (filters.get("driver") or (volume.Driver,))
        and matches_name(filters, volume.Name)
        and passes_label_filters(volume.Labels or {}, filters)
    )
