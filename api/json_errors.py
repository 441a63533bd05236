"""Syntax errors of JSON in the words of Go's decoder, which clients know from Docker."""

from __future__ import annotations

import re

_MALFORMED = re.compile(r"JSON is malformed: (.*) \(byte ([0-9]+)\)")
_PLACES = {
    "object keys must be strings": "looking for beginning of object key string",
    "trailing comma in object": "looking for beginning of object key string",
    "trailing comma in array": "looking for beginning of value",
    "expected ':'": "after object key",
    "expected ',' or '}'": "after object key:value pair",
    "expected ',' or ']'": "after array element",
}


def describe_json_error(raw: bytes, reason: str) -> str:
    """Return the message for a body that msgspec refused with `reason`."""
    if reason == "Input data was truncated":
        return "invalid JSON: unexpected EOF"
    found = _MALFORMED.fullmatch(reason)
    if found is None:
        return f"invalid JSON: {reason}"
    kind, offset = found[1], int(found[2])
    if kind == "trailing characters":
        return "unexpected content after JSON"
    place = _PLACES.get(kind)
    if kind == "invalid character" and raw[:offset].rstrip()[-1:] in b":,[":
        place = "looking for beginning of value"
    if place is None:
        return f"invalid JSON: {reason}"
    character = raw[offset : offset + 1].decode("latin-1")
    return f"invalid JSON: invalid character {character!r} {place}"
