"""Translate JSON syntax errors into the messages of Go's decoder, which Docker clients expect."""

from __future__ import annotations

import re

_MALFORMED = re.compile(r"JSON is malformed: (.*) \(byte ([0-9]+)\)")
_CONTEXTS = {
    "object keys must be strings": "looking for beginning of object key string",
    "trailing comma in object": "looking for beginning of object key string",
    "trailing comma in array": "looking for beginning of value",
    "expected ':'": "after object key",
    "expected ',' or '}'": "after object key:value pair",
    "expected ',' or ']'": "after array element",
}


def describe_json_error(raw: bytes, reason: str) -> str:
    """Return the error message for a body that msgspec rejected with `reason`."""
    if reason == "Input data was truncated":
        return "invalid JSON: unexpected EOF"
    match = _MALFORMED.fullmatch(reason)
    if match is None:
        return f"invalid JSON: {reason}"
    kind, offset = match[1], int(match[2])
    if kind == "trailing characters":
        return "unexpected content after JSON"
    context = _CONTEXTS.get(kind)
    if kind == "invalid character" and raw[:offset].rstrip()[-1:] in b":,[":
        context = "looking for beginning of value"
    if context is None:
        return f"invalid JSON: {reason}"
    character = raw[offset : offset + 1].decode("latin-1")
    return f"invalid JSON: invalid character {character!r} {context}"
