"""Generic objects: an extension defines a kind, and resources are objects of that kind."""

from __future__ import annotations

from msgspec import field

from manager.state.objects.meta import StoredObject
from skep.api.types.objects import Annotations


class Extension(StoredObject, frozen=True, kw_only=True):
    """A user-defined kind of resource, identified by its name (SwarmKit's Extension)."""

    annotations: Annotations = field(default_factory=Annotations)
    description: str = ""


class Resource(StoredObject, frozen=True, kw_only=True):
    """An object of a kind that an extension defines. Its payload is opaque to the store."""

    annotations: Annotations = field(default_factory=Annotations)
    kind: str = ""
    payload: bytes = b""
