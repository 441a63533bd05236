"""Parse the `version` query parameter of updates, used for optimistic concurrency control."""

from __future__ import annotations

from skep.api.errors import InvalidArgument
from skep.api.http.query import Arguments

_MAX_UINT64 = (1 << 64) - 1
_MAX_EXCERPT_LENGTH = 64


def parse_object_version(kind: str, query: Arguments) -> int:
    """Return the `version` parameter. Errors: InvalidArgument, with Docker's message."""
    value = query.text("version")
    if not value.isascii() or not value.isdecimal() or int(value) > _MAX_UINT64:
        excerpt = value[:_MAX_EXCERPT_LENGTH]
        raise InvalidArgument(
            f"invalid {kind} version '{excerpt}': strconv.ParseUint: parsing "
            f'"{excerpt}": invalid syntax'
        )
    return int(value)
