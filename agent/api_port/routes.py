"""Give the managers' CA to clients, which compare it with a fingerprint. Not in Docker's API."""

from __future__ import annotations

from typing import Final

from starlette.requests import Request

from agent.api_port.port import ApiPort
from skep.api.errors import Conflict, NotFound
from skep.api.http.bodies import BufferedResponse
from skep.api.http.openapi import describe
from skep.api.http.routing import Router
from skep.api.types.auth.api_port import CA_PATH

_MEDIA_TYPE: Final = "application/x-pem-file"

router = Router()


@router.get(CA_PATH, openapi_extra=describe(bytes, media_type=_MEDIA_TYPE))
async def get_tls_ca(request: Request) -> BufferedResponse:
    """Return the CA of this manager's TLS port, in PEM."""
    port: ApiPort = request.app.state.api_port
    if port.identity is None:
        raise NotFound("this node has no TLS port that `skep cluster tls` has opened")
    if not port.identity.signed.is_manager:
        raise Conflict("this node is a worker: log in at a manager, and add --worker")
    headers = [(b"content-type", _MEDIA_TYPE.encode())]
    return BufferedResponse(200, headers, port.identity.signed.authority.encode())
