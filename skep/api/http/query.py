"""Parse query parameters as Docker does: booleans, integers, timestamps and filters."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Annotated
from urllib.parse import parse_qsl

from starlette.requests import Request
from starlette.types import Scope

from skep.api.errors import InvalidArgument
from skep.api.filters import Filters, parse_filters
from skep.api.http.bodies import read_body
from skep.api.http.principals import get_annotations
from skep.api.http.routing import Depends
from skep.api.versions import Version
from skep.process.times import SECOND_NS

_LENIENT_FALSE = frozenset({"", "0", "no", "false", "none"})
_STRICT_TRUE = frozenset({"1", "t", "T", "true", "True", "TRUE"})
_STRICT_FALSE = frozenset({"0", "f", "F", "false", "False", "FALSE"})
_INTEGER = re.compile(r"[+-]?[0-9]{1,19}")
_UNIX_TIME = re.compile(r"([+-]?[0-9]{1,12})(?:\.([0-9]{1,9})[0-9]*)?")
_FORM_TYPE = "application/x-www-form-urlencoded"
_FORM_LIMIT_BYTES = 64 << 10
_INT64_LIMIT = 1 << 63


class Arguments:
    """The query arguments of a request. As in Go, the first value of a repeated name wins."""

    __slots__ = ("_first_values", "_pairs")

    def __init__(self, pairs: Sequence[tuple[str, str]]) -> None:
        self._pairs = pairs
        self._first_values = dict(reversed(pairs))

    def __contains__(self, name: str) -> bool:
        return name in self._first_values

    def drop_newer_than(self, version: Version, added: Mapping[str, Version]) -> Arguments:
        """Drop the arguments that are newer than `version`; `added` maps names to versions."""
        newer = {
            name for name, since in added.items() if version < since and name in self._first_values
        }
        if not newer:
            return self
        return Arguments([pair for pair in self._pairs if pair[0] not in newer])

    def text(self, name: str, default: str = "") -> str:
        """Return an argument's raw value; `default` if it is absent."""
        return self._first_values.get(name, default)

    def texts(self, name: str) -> list[str]:
        """Return all values of an argument that may be repeated."""
        return [value for key, value in self._pairs if key == name]

    def boolean(self, name: str, default: bool = False) -> bool:
        """Return False for "", 0, no, false and none, else True; `default` if it is absent."""
        value = self._first_values.get(name)
        return default if value is None else value.strip().lower() not in _LENIENT_FALSE

    def strict_boolean(self, name: str) -> bool:
        """Return a boolean as Go's ParseBool reads it; false if it is absent or empty.

        Errors:  InvalidArgument for any other value.
        """
        value = self._first_values.get(name, "")
        if value and value not in _STRICT_TRUE and value not in _STRICT_FALSE:
            raise InvalidArgument(f"invalid value for {name}: {value[:64]}")
        return value in _STRICT_TRUE

    def integer(self, name: str, default: int = 0) -> int:
        """Parse a signed 64-bit integer; return `default` if it is absent or empty.

        Errors:  InvalidArgument for anything else.
        """
        value = self._first_values.get(name)
        if not value:
            return default
        if not _INTEGER.fullmatch(value):
            raise InvalidArgument(f'invalid value for {name}: "{value[:64]}" is not a number')
        number = int(value)
        if not -_INT64_LIMIT <= number < _INT64_LIMIT:
            raise InvalidArgument(f"invalid value for {name}: {value} is out of range")
        return number

    def timestamp_ns(self, name: str) -> int | None:
        """Parse a Unix time, `seconds[.fraction]`, into nanoseconds; None if it is absent.

        Errors:  InvalidArgument for anything else.
        """
        value = self._first_values.get(name)
        if not value:
            return None
        match = _UNIX_TIME.fullmatch(value)
        if match is None:
            raise InvalidArgument(f'invalid value for "{name}": "{value[:64]}" is not a Unix time')
        seconds, fraction = match.groups()
        nanoseconds = int((fraction or "").ljust(9, "0"))
        whole = int(seconds) * SECOND_NS
        return whole - nanoseconds if seconds.startswith("-") else whole + nanoseconds

    def filters(self, name: str = "filters") -> Filters:
        """Return the filters. Errors: InvalidArgument."""
        return parse_filters(self._first_values.get(name, ""))


_NO_ARGUMENTS = Arguments([])


def parse_pairs(query: bytes) -> list[tuple[str, str]]:
    """Return the names and values in a query string or a form."""
    text = query.decode("latin-1")
    if "%" in text or "+" in text:
        return parse_qsl(text, keep_blank_values=True)
    return [field.partition("=")[::2] for field in text.split("&") if field]


def get_arguments(scope: Scope) -> Arguments:
    """Return a request's query arguments. Starlette's `query_params` would take a last value."""
    query = scope["query_string"]
    return Arguments(parse_pairs(query)) if query else _NO_ARGUMENTS


async def parse_query(request: Request) -> Arguments:
    """Return the parameters in a request's query string."""
    return get_arguments(request.scope)


async def _parse_query_and_form(request: Request) -> Arguments:
    media_type = request.headers.get("content-type", "").partition(";")[0].strip().lower()
    if media_type != _FORM_TYPE:
        return await parse_query(request)
    form = await read_body(request, _FORM_LIMIT_BYTES)
    query = form + b"&" + request.scope["query_string"]
    if (audit := get_annotations(request.scope)) is not None:
        audit.exchange.query = query
    return Arguments(parse_pairs(query))


Query = Annotated[Arguments, Depends(parse_query)]
# For POST routes without a JSON body: Go also reads arguments from a form body (`curl -d`).
Form = Annotated[Arguments, Depends(_parse_query_and_form)]
