"""Redact responses for the user who sent the request."""

from __future__ import annotations

from typing import TypeVar

from starlette.types import Scope

from skep.api.access.operation import AccessLevel
from skep.api.access.redactor import Redactor
from skep.api.access.request import AccessRequest
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.http.principals import ACCESS_KEY

T = TypeVar("T")


def find_redactor(scope: Scope) -> Redactor | None:
    """Return a request's redactor; None for unrestricted users and for public operations."""
    request: AccessRequest | None = scope["state"].get(ACCESS_KEY) if "state" in scope else None
    if request is None or (rights := request.rights) is UNRESTRICTED:
        return None
    if request.operation.level is AccessLevel.PUBLIC:
        return None
    return Redactor(request, rights)


def redact(scope: Scope, value: T) -> T:
    """Return a value as the request's user may see it. `JsonResponse` does this by itself."""
    redactor = find_redactor(scope)
    return value if redactor is None else redactor.render(value)
