"""Describe Skep's own routes for the OpenAPI document, which `openapi_document.py` builds."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

DESCRIPTION_KEY: Final = "x-skep-description"


@dataclass(frozen=True, slots=True)
class RouteDescription:
    """The facts about a route that its signature does not show."""

    response: Any
    status: int
    media_type: str
    query: Mapping[str, tuple[Any, str]]


def describe(
    response: Any,
    *,
    status: int = 200,
    media_type: str = "application/json",
    query: Mapping[str, tuple[Any, str]] | None = None,
) -> dict[str, Any]:
    """Return the `openapi_extra` of a route.

    response:  the type of the body, or of one line of a stream; `bytes` for raw data; None if there
               is no body.
    query:     the type and the description of each query parameter.
    """
    return {DESCRIPTION_KEY: RouteDescription(response, status, media_type, query or {})}
