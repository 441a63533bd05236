"""Compute the oldest format version that can represent a value.

A new format version only adds fields. An older node can safely ignore an added field that has its
default value, but would lose any other value.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import Any, TypeAlias, get_args

from msgspec import NODEFAULT, Struct, structs

Additions: TypeAlias = Mapping[type[Struct], Mapping[str, int]]
"""Maps each Struct to its added fields, and each field to the version that introduced it."""


def compute_min_version(value: Any, additions: Additions) -> int:
    """Return the oldest version that can represent a value, including its nested values."""
    match value:
        case Struct():
            version, added = 1, additions.get(type(value), {})
            fields = _list_fields(type(value), frozenset(additions), frozenset(added))
            for name, default, is_container in fields:
                if (child := getattr(value, name)) != default:
                    nested = compute_min_version(child, additions) if is_container else 1
                    version = max(version, added.get(name, 1), nested)
            return version
        case dict():
            return max(
                (compute_min_version(child, additions) for child in value.values()), default=1
            )
        case list() | tuple():
            return max((compute_min_version(child, additions) for child in value), default=1)
        case _:
            return 1


@cache
def _list_fields(
    struct: type[Struct], extended: frozenset[type[Struct]], added: frozenset[str]
) -> list[tuple[str, Any, bool]]:
    """Return the fields to check, as (name, default, whether it may contain an extended Struct).

    This runs for every task that is scheduled or sent, and most types contain no added field.
    """
    fields = [
        (field, _may_contain(field.type, extended, set())) for field in structs.fields(struct)
    ]
    return [
        (field.name, _get_default(field), is_container)
        for field, is_container in fields
        if is_container or field.name in added
    ]


def _may_contain(annotation: Any, extended: frozenset[type[Struct]], seen: set[type]) -> bool:
    if annotation is Any or annotation in extended:
        return True
    if not (isinstance(annotation, type) and issubclass(annotation, Struct)):
        return any(_may_contain(argument, extended, seen) for argument in get_args(annotation))
    if annotation in seen:
        return False
    seen.add(annotation)
    return any(_may_contain(field.type, extended, seen) for field in structs.fields(annotation))


def _get_default(field: structs.FieldInfo) -> Any:
    """Return a field's default; NODEFAULT, which equals no value, if it has none."""
    return field.default if field.default_factory is NODEFAULT else field.default_factory()
