"""Decide which values of a response its reader may see."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeVar

from api.access.operation import Resource
from api.access.unrestricted import UNRESTRICTED, Unrestricted

if TYPE_CHECKING:
    from api.access.rights import Rights

T = TypeVar("T")


class Redactor:
    """Hides values in the response to one request."""

    def __init__(self, rights: Rights | Unrestricted) -> None:
        self._rights = rights
        # Many tasks share one spec. The original is kept, so that its id stays unique.
        self._hidden: dict[int, tuple[object, Any]] = {}

    def hide(self, value: T, kind: Resource, owner: str) -> T:
        """Return a part of a response, without the values that need `reveal` on its object."""
        if self._rights is UNRESTRICTED or self._rights.allows("reveal", kind, owner):
            return value
        if id(value) not in self._hidden:
            from api.access.redaction import hide_values  # noqa: PLC0415 - off in most clusters

            self._hidden[id(value)] = value, hide_values(value)
        hidden: T = self._hidden[id(value)][1]
        return hidden
