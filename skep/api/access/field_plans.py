"""Compute and cache redaction plans: the fields of a response type to hide from a given reader."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any, TypeVar

import structlog
from msgspec import Struct
from msgspec.structs import fields

from skep.api.access.field_classes import find_field_class, has_text, iter_leaf_types
from skep.api.access.response_fields import OBJECT_KINDS
from skep.api.access.visibility import ADMIN, ObjectKind, Visibility

log = structlog.get_logger(__name__)

Clearance = frozenset[Visibility]
"""The visibility levels that a reader may see unredacted."""
Plan = tuple[tuple[str, Callable[[Any, Any], Any] | None], ...]
"""(field name, masking function) pairs. None means that only nested fields may need masking."""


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


def _may_need_redaction(leaf: Any, clearance: Clearance) -> bool:
    if leaf in (Any, object) or isinstance(leaf, TypeVar):
        return True
    if not (isinstance(leaf, type) and issubclass(leaf, Struct)):
        return False
    return bool(leaf.__subclasses__() or find_object_kind(leaf) or compile_plan(leaf, clearance))
