"""The OpenAPI document of a standalone manager. A daemon serves its own."""

from __future__ import annotations

from fastapi import APIRouter, Request

from skep.api.http.bodies import EncodedJsonResponse
from skep.api.http.openapi import Document, describe, serve_document

router = APIRouter()


@router.get("/openapi.json", openapi_extra=describe(Document))
async def get_openapi(request: Request) -> EncodedJsonResponse:
    """Return this document."""
    return await serve_document(request.app)
