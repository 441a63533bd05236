"""Fields that were added to the API's types after their first release.

Older nodes can ignore an added field that has its default value, but would lose any other value.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, TypeAlias

from msgspec import NODEFAULT, Struct, structs

Additions: TypeAlias = Mapping[type[Struct], Mapping[str, int]]
"""Added fields by Struct, with the version that introduced them."""


def version_needed(value: Any, additions: Additions) -> int:
    """Return the oldest version that can represent a value with all its parts."""
    match value:
        case Struct():
            added = additions.get(type(value), {})
            return max(
                (
                    max(added.get(field.name, 1), version_needed(part, additions))
                    for field in structs.fields(type(value))
                    if not _is_default(part := getattr(value, field.name), field)
                ),
                default=1,
            )
        case dict():
            return max((version_needed(part, additions) for part in value.values()), default=1)
        case list() | tuple():
            return max((version_needed(part, additions) for part in value), default=1)
        case _:
            return 1


def _is_default(value: Any, field: structs.FieldInfo) -> bool:
    if field.default is not NODEFAULT:
        return bool(value == field.default)
    if field.default_factory is not NODEFAULT:
        return bool(value == field.default_factory())
    return False
