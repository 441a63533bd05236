"""SwarmKit's template functions: `join`, plus `secret`, `config` and `env` in payload templates."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from skep.api.templates.errors import TemplateError
from skep.api.templates.formatting import format_value
from skep.api.templates.limits import Budget
from skep.api.templates.values import NO_VALUE, Function, Value, type_name

Lookup = Callable[[bytes], bytes]
"""Looks up a secret, config or variable by name; raises CallError if a required one is missing."""


def _to_string(budget: Budget, value: Value) -> bytes:
    """Convert an argument to a string. Unlike Go, accept numbers and nil, for compatibility."""
    if value is None:
        return NO_VALUE
    if type(value) not in (bytes, int):
        raise TemplateError(f"wrong type for value; expected string; got {type_name(value)}")
    return format_value(budget, value)


def _join(budget: Budget, *values: Value) -> bytes:
    separator, *parts = (_to_string(budget, value) for value in values)
    budget.spend_text(len(separator) * len(parts))
    return separator.join(parts)


PLACEHOLDER_FUNCTIONS: Mapping[str, Function] = {"join": Function(_join, (object,), object)}


def build_payload_functions(*, secret: Lookup, config: Lookup, env: Lookup) -> dict[str, Function]:
    """Return the functions that are available in the payload of a templated secret or config."""

    def wrap(lookup: Lookup) -> Function:
        return Function(lambda budget, name: lookup(_to_string(budget, name)), (object,))

    return {
        **PLACEHOLDER_FUNCTIONS,
        "secret": wrap(secret),
        "config": wrap(config),
        "env": wrap(env),
    }
