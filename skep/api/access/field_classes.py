"""Look up a field's visibility class, and decide whether the field needs one."""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum
from typing import Annotated, Any, Final, Literal, get_args, get_origin

from msgspec import Struct, UnsetType

from skep.api.access.response_fields import FIELD_CLASSES
from skep.api.access.visibility import FieldVisibility

_NON_TEXT_TYPES: Final = (Struct, Enum, int, float, UnsetType, type(None))


def find_field_class(struct_type: type, name: str) -> FieldVisibility | None:
    """Look up a field's classification in `FIELD_CLASSES`, searching the type's bases too."""
    for base in struct_type.__mro__:
        if found := FIELD_CLASSES.get(base.__module__, {}).get(base.__name__, {}).get(name):
            return found
    return None


def has_text(annotation: Any) -> bool:
    """Return whether a field can hold text, other than in the fields of a nested type."""
    leaves = iter_leaf_types(annotation)
    return not all(isinstance(leaf, type) and issubclass(leaf, _NON_TEXT_TYPES) for leaf in leaves)


def iter_leaf_types(annotation: Any) -> Iterator[Any]:
    """Yield the types inside an annotation's unions and collections."""
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is None:
        yield annotation
    elif origin is Annotated:
        yield from iter_leaf_types(arguments[0])
    elif origin is not Literal:
        if isinstance(origin, type) and issubclass(origin, Struct):
            yield origin
        for argument in arguments:
            if argument is not Ellipsis:
                yield from iter_leaf_types(argument)
