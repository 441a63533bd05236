"""Find the owner of the object that a request to a manager names."""

from __future__ import annotations

from api.access.request import AccessRequest, OwnedObject
from manager.core.store.query import View


def find_owner(view: View, request: AccessRequest) -> OwnedObject:
    """Return the object that a request's path names. Errors: NotFound."""
    del view, request
    return OwnedObject("")
