"""The body of POST /containers/{id}/update (Engine API 1.56)."""

from __future__ import annotations

from msgspec import Struct

from api.types.containers import Resources, RestartPolicy


class ContainerUpdateRequest(Resources, frozen=True, kw_only=True):
    """New limits (0 or absent keeps a limit), and the restart policy if it has a name."""

    RestartPolicy: RestartPolicy = RestartPolicy()


class ContainerUpdateResponse(Struct, frozen=True):
    """The response to POST /containers/{id}/update."""

    Warnings: list[str]
