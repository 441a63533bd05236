"""The body of POST /containers/{id}/update (Engine API 1.56)."""

from __future__ import annotations

from msgspec import Struct

from skep.api.types.containers import Resources, RestartPolicy


class ContainerUpdateRequest(Resources, frozen=True, kw_only=True):
    """New resource limits and restart policy. Zero or omitted values remain unchanged."""

    RestartPolicy: RestartPolicy = RestartPolicy()


class ContainerUpdateResponse(Struct, frozen=True):
    """The response to POST /containers/{id}/update."""

    Warnings: list[str]
