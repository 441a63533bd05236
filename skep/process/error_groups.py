"""Reduce an exception group to its first error."""

from __future__ import annotations

from typing import TypeVar

ErrorT = TypeVar("ErrorT", bound=Exception)


def unwrap_group(error: BaseException) -> BaseException:
    """Return a group's first error, at any depth; return other errors unchanged."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


def first_error(errors: BaseExceptionGroup, error_type: type[ErrorT]) -> ErrorT | None:
    """Return the first error, which caused the others; None unless all are of the given type.

    Use this with `except BaseExceptionGroup` instead of `except*`. Before Python 3.11.4, an error
    raised under `except*` is wrapped in a group again, and Debian 12 has Python 3.11.2.
    """
    first = unwrap_group(errors)
    return first if isinstance(first, error_type) and errors.split(error_type)[1] is None else None
