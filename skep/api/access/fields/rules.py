"""Check the fields of a spec against an allow-list."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterable, Mapping
from functools import cache
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import fields

from skep.api.access.rights import Requirement
from skep.api.types.auth.access import Entitlement
from skep.api.wire_version import get_field_default

FieldRule = Entitlement | Callable[[Any, str], Iterable[Requirement]] | None
"""The entitlement that a field requires, a function that computes its requirements from its value
and name, or None if only administrators may set it.
"""

HARMLESS: Final[FieldRule] = lambda _value, _field: ()  # noqa: E731 - used as a table value


def apply_rules(
    spec: object, rules: Mapping[str, FieldRule], prefix: str = ""
) -> list[Requirement]:
    """Return the requirements of the fields that are set, in a Struct or a dataclass.

    Only administrators may set a field without a rule, so a new field is denied by default.
    """
    requirements: list[Requirement] = []
    spec_type: type = type(spec)
    for name, default in _get_defaults(spec_type).items():
        value = getattr(spec, name)
        if value == default or not (value or default):
            continue
        rule = rules.get(name)
        if rule is None or isinstance(rule, Entitlement):
            requirements.append(Requirement(prefix + name, rule))
        else:
            requirements += rule(value, prefix + name)
    return requirements


def require_if(is_needed: object, field: str, entitlement: Entitlement | None) -> list[Requirement]:
    """Return a field's requirement in a list if `is_needed` is true, else an empty list."""
    return [Requirement(field, entitlement)] if is_needed else []


@cache
def _get_defaults(spec_type: type[Any]) -> dict[str, object]:
    if not issubclass(spec_type, Struct):
        return {
            field.name: field.default_factory()
            if callable(field.default_factory)
            else field.default
            for field in dataclasses.fields(spec_type)
        }
    return {field.name: get_field_default(field) for field in fields(spec_type)}
