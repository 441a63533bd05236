"""Compute the oldest format version that can represent a value.

A new format version only adds fields. An older node can safely ignore an added field that has its
default value, but would lose any other value.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, TypeAlias

from msgspec import NODEFAULT, Struct, structs

Additions: TypeAlias = Mapping[type[Struct], Mapping[str, int]]
"""Maps each Struct to its added fields, and each field to the version that introduced it."""


def compute_min_version(value: Any, additions: Additions) -> int:
    """Return the oldest version that can represent a value, including its nested values."""
    match value:
        case Struct():
            added = additions.get(type(value), {})
            return max(
                (
                    max(added.get(field.name, 1), compute_min_version(child, additions))
                    for field in structs.fields(type(value))
                    if not _is_default(child := getattr(value, field.name), field)
                ),
                default=1,
            )
        case dict():
            return max(
                (compute_min_version(child, additions) for child in value.values()), default=1
            )
        case list() | tuple():
            return max((compute_min_version(child, additions) for child in value), default=1)
        case _:
            return 1


def _is_default(value: Any, field: structs.FieldInfo) -> bool:
    if field.default is not NODEFAULT:
        return bool(value == field.default)
    if field.default_factory is not NODEFAULT:
        return bool(value == field.default_factory())
    return False
