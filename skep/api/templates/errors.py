"""Errors of Go templates. Messages name types, not values, since a value could be a secret."""

from __future__ import annotations

from skep.api.errors import InvalidArgument

_QUOTE_LIMIT_BYTES = 60


class TemplateError(InvalidArgument):
    """A template cannot be parsed or executed."""


class CallError(TemplateError):
    """A function rejected its arguments' values. The template may still work for another task."""


class LimitError(TemplateError):
    """A template exceeds a limit on its size, execution steps or output (see `limits.py`)."""


def excerpt(source: bytes) -> str:
    """Return a fragment of a template, truncated for an error message."""
    text = source[:_QUOTE_LIMIT_BYTES].decode(errors="replace")
    return text + "..." if len(source) > _QUOTE_LIMIT_BYTES else text
