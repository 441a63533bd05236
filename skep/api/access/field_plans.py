"""Compute and cache redaction plans: the fields of a response type to hide from a given reader."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from enum import Enum
from functools import cache
from typing import Annotated, Any, Final, Literal, TypeVar, get_args, get_origin

import structlog
from msgspec import Struct, UnsetType
from msgspec.structs import fields

from skep.api.access.response_fields import FIELD_CLASSES, OBJECT_KINDS
from skep.api.access.visibility import ADMIN, FieldVisibility, ObjectKind, Visibility

log = structlog.get_logger(__name__)

Clearance = frozenset[Visibility]
"""The visibility levels that a reader may see unredacted."""
Plan = tuple[tuple[str, Callable[[Any, Any], Any] | None], ...]
"""(field name, masking function) pairs. None means that only nested fields may need masking."""

_NON_TEXT_TYPES: Final = (Struct, Enum, int, float, UnsetType, type(None))


def find_field_class(struct_type: type, name: str) -> FieldVisibility | None:
    """Look up a field's classification in `FIELD_CLASSES`, searching the type's bases too."""
    for base in struct_type.__mro__:
        if found := FIELD_CLASSES.get(base.__module__, {}).get(base.__name__, {}).get(name):
            return found
    return None


@cache
def find_object_kind(struct_type: type) -> ObjectKind | None:
    """Return the kind, such as network, if a type represents a stack-owned object; else None."""
    return OBJECT_KINDS.get(f"{struct_type.__module__}.{struct_type.__name__}")


@cache
def compile_plan(struct_type: type[Struct], clearance: Clearance) -> Plan:
    """Return the fields to mask or to recurse into; empty if all fields are visible."""
    plan: list[tuple[str, Callable[[Any, Any], Any] | None]] = []
    for field in fields(struct_type):
        if has_text(field.type):
            field_class = find_field_class(struct_type, field.name)
            if field_class is None:
                log.warning("response.unclassified", type=struct_type.__name__, field=field.name)
                field_class = ADMIN
            if field_class.visibility not in clearance:
                plan.append((field.name, field_class.mask))
                continue
        if any(_may_need_redaction(leaf, clearance) for leaf in iter_leaf_types(field.type)):
            plan.append((field.name, None))
    return tuple(plan)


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


def _may_need_redaction(leaf: Any, clearance: Clearance) -> bool:
    if leaf in (Any, object) or isinstance(leaf, TypeVar):
        return True
    if not (isinstance(leaf, type) and issubclass(leaf, Struct)):
        return False
    return bool(leaf.__subclasses__() or find_object_kind(leaf) or compile_plan(leaf, clearance))
