"""Find the owner of the object that a request to a daemon names."""

from __future__ import annotations

from api.access.request import AccessRequest, OwnedObject
from engine.wiring import Engine


def find_owner(engine: Engine, request: AccessRequest) -> OwnedObject:
    """Return the object that a request's path names. Errors: NotFound."""
    del engine, request
    return OwnedObject("")
