"""The Python representation of Go values in templates.

A string is `bytes`, a `[]string` a list, a `map[string]string` a dict, and a struct a `Record`.
None is both `nil` and the result of a missing key.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from msgspec import Struct

from skep.api.templates.errors import CallError

Value = Any

NO_VALUE = b"<no value>"


class Byte(int):
    """An element of a string: Go's `uint8`."""


class Missing(Struct, frozen=True):
    """A placeholder for a missing or empty value.

    A template may test it but not output it, so that it cannot end up in a rendered secret.

    plain:  the substitute value used in comparisons and in JSON.
    may_be_skipped:  `with` and `range` accept it even without an `else` branch.
    """

    plain: bytes | None = None
    may_be_skipped: bool = False

    def __bool__(self) -> bool:
        return False


class MissingValue(CallError):
    """A template has used a `Missing` value."""

    def __init__(self, message: str = "the value is missing or empty") -> None:
        super().__init__(message)


OPTIONAL = Missing(may_be_skipped=True)
"""The value of a missing optional key. As in Go, templates can test it with `if` or `with`."""


class Function(Struct, frozen=True):
    """A function or method. `call` gets the budget, then the arguments, and may raise CallError.

    `parameters` are the types of the required arguments, and `rest` is the type of the variadic
    arguments, if any.
    """

    call: Callable[..., Value]
    parameters: tuple[type, ...] = ()
    rest: type | None = None


class Record(Struct, frozen=True):
    """A Go struct. `text` is the result of its `String` method, if it has one."""

    type_name: str
    fields: Mapping[bytes, Value]
    methods: Mapping[bytes, Function] = {}
    text: bytes | None = None


TYPE_NAMES: Mapping[type, str] = {
    type(None): "<nil>",
    Missing: "<nil>",
    bool: "bool",
    int: "int",
    Byte: "uint8",
    float: "float64",
    complex: "complex128",
    bytes: "string",
    list: "[]string",
    dict: "map[string]string",
}


def type_name(value: Value) -> str:
    """Return the name of a value's type in Go."""
    return value.type_name if isinstance(value, Record) else TYPE_NAMES[type(value)]


def encode_map(texts: Mapping[str, str]) -> dict[bytes, bytes]:
    """Convert labels or options to a `map[string]string`."""
    return {key.encode(): value.encode() for key, value in texts.items()}


def to_runes(text: bytes) -> str:
    """Decode a string so that each invalid byte is one character, as Go counts them."""
    return text.decode(errors="surrogateescape")


def from_runes(runes: str) -> bytes:
    """Encode a string to bytes; the inverse of `to_runes`."""
    return runes.encode(errors="surrogateescape")
