"""The daemon's OpenAPI document, which also describes the managers' operations."""

from __future__ import annotations

import subprocess

import msgspec
from starlette.requests import Request

from agent.own_program import build_command
from skep.api.errors import Internal
from skep.api.http.bodies import EncodedJsonResponse
from skep.api.http.openapi import Document, describe, serve_document
from skep.api.http.routing import Router

_TIMEOUT_S = 60.0

router = Router()


@router.get("/openapi.json", openapi_extra=describe(Document))
async def get_openapi(request: Request) -> EncodedJsonResponse:
    """Return this document."""
    return await serve_document(request, _build_document)


def _build_document() -> Document:
    command = build_command("agent.openapi")
    try:
        child = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            timeout=_TIMEOUT_S,
            check=True,
        )
    except (OSError, subprocess.SubprocessError) as error:
        raise Internal("cannot describe the routes: see the daemon's log") from error
    return msgspec.json.decode(child.stdout, type=Document)
