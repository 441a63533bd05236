"""Query arguments with Docker's meaning of booleans, numbers, times and filters."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Annotated

from fastapi import Depends, Request
from starlette.datastructures import QueryParams

from api.errors import InvalidArgument
from api.filters import Filters, parse_filters
from api.http.bodies import read_body
from api.versions import Version

_NO = frozenset({"", "0", "no", "false", "none"})
_TRUE = frozenset({"1", "t", "T", "true", "True", "TRUE"})
_FALSE = frozenset({"0", "f", "F", "false", "False", "FALSE"})
_INTEGER = re.compile(r"[+-]?[0-9]{1,19}")
_TIME = re.compile(r"([+-]?[0-9]{1,12})(?:\.([0-9]{1,9})[0-9]*)?")
_FORM_TYPE = "application/x-www-form-urlencoded"
_FORM_LIMIT_BYTES = 64 << 10
_INT64 = 1 << 63


class Arguments:
    """The query arguments of a request. Of a repeated name the first value counts, as in Go."""

    __slots__ = ("_first", "_found")

    def __init__(self, found: QueryParams) -> None:
        self._found = found
        self._first = dict(reversed(found.multi_items()))

    def __contains__(self, name: str) -> bool:
        return name in self._found

    def in_version(self, version: Version, added: Mapping[str, Version]) -> Arguments:
        """Return the arguments that an API version has; `added` has the first version by name."""
        newer = {name for name, since in added.items() if version < since and name in self._first}
        if not newer:
            return self
        return Arguments(QueryParams([p for p in self._found.multi_items() if p[0] not in newer]))

    def text(self, name: str, default: str = "") -> str:
        """Return an argument as it stands; `default` where it is not given."""
        return self._first.get(name, default)

    def texts(self, name: str) -> list[str]:
        """Return all values of an argument that may be repeated."""
        return self._found.getlist(name)

    def boolean(self, name: str, default: bool = False) -> bool:
        """Return true for all but "", 0, no, false and none; `default` where it is not given."""
        value = self._first.get(name)
        return default if value is None else value.strip().lower() not in _NO

    def strict_boolean(self, name: str) -> bool:
        """Return a boolean as Go's ParseBool reads it; false where it is not given or empty.

        Errors:  InvalidArgument for other words.
        """
        value = self._first.get(name, "")
        if value and value not in _TRUE | _FALSE:
            raise InvalidArgument(f"invalid value for {name}: {value[:64]}")
        return value in _TRUE

    def integer(self, name: str, default: int = 0) -> int:
        """Return a decimal number of 64 bits; `default` where it is not given or empty.

        Errors:  InvalidArgument for anything else.
        """
        value = self._first.get(name)
        if not value:
            return default
        if not _INTEGER.fullmatch(value):
            raise InvalidArgument(f'invalid value for {name}: "{value[:64]}" is not a number')
        number = int(value)
        if not -_INT64 <= number < _INT64:
            raise InvalidArgument(f"invalid value for {name}: {value} is out of range")
        return number

    def timestamp_ns(self, name: str) -> int | None:
        """Return nanoseconds since the epoch of `seconds[.fraction]`; None where not given.

        Errors:  InvalidArgument for anything else.
        """
        value = self._first.get(name)
        if not value:
            return None
        found = _TIME.fullmatch(value)
        if found is None:
            raise InvalidArgument(f'invalid value for "{name}": "{value[:64]}" is no unix time')
        seconds, fraction = found.groups()
        nanoseconds = int((fraction or "").ljust(9, "0"))
        whole = int(seconds) * 1_000_000_000
        return whole - nanoseconds if seconds.startswith("-") else whole + nanoseconds

    def filters(self, name: str = "filters") -> Filters:
        """Return the filters. Errors: InvalidArgument."""
        return parse_filters(self._first.get(name, ""))


_NONE = Arguments(QueryParams())


async def _arguments(request: Request) -> Arguments:
    if not request.scope["query_string"]:
        return _NONE
    return Arguments(request.query_params)


async def _arguments_with_form(request: Request) -> Arguments:
    media_type = request.headers.get("content-type", "").partition(";")[0].strip().lower()
    if media_type != _FORM_TYPE:
        return await _arguments(request)
    form = await read_body(request, _FORM_LIMIT_BYTES)
    return Arguments(QueryParams(form + b"&" + request.scope["query_string"]))


Query = Annotated[Arguments, Depends(_arguments)]
# For POST routes without a body of their own: Go also reads arguments from a form (`curl -d`).
Form = Annotated[Arguments, Depends(_arguments_with_form)]
