"""Validate request JSON: size limits, conflicting duplicate keys, and the case of field names.

Go's decoder ignores the case of field names, and the last duplicate key wins. An authorizing proxy
in front of the daemon may have checked the other key, so duplicates with different values are
rejected. Duplicates with equal values are harmless, and docker-java sends them.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterator
from itertools import accumulate
from typing import Any

import msgspec
from msgspec.inspect import (
    CollectionType,
    DictType,
    Metadata,
    StructType,
    Type,
    UnionType,
    type_info,
)

from skep.api.errors import InvalidArgument

# Even a short value takes time and memory to decode. Object members (key-value pairs) are cheap, so
# their limit is higher than that of array elements and objects, which are each validated later.
VALUE_LIMIT = 25_000
MEMBER_LIMIT = 110_000
# Matches an entry of `ExposedPorts` or `PortBindings`. Clients send a range as one entry per port.
_BINDING = rb'\{(?:"\w{1,8}": ?"[\w.:-]{0,45}"(?:, ?)?){0,2}\}'
_PORT_ENTRY = re.compile(
    rb'"\d{1,5}/(?:tcp|udp|sctp)": ?(?:\{\}|\[%b(?:, ?%b)?\]),' % (_BINDING, _BINDING)
)
_MAX_PORT_ENTRIES = 4 * 65535  # every TCP and UDP port, in both maps
# Newer Pythons decode far deeper values than Python 3.11 on another manager can.
_MAX_DEPTH = 1000
_DEPTH_STEPS = {ord("["): 1, ord("{"): 1, ord("]"): -1, ord("}"): -1}
_NOT_BRACKETS = bytes({*range(256)} - _DEPTH_STEPS.keys())
_MAX_CANONICAL_BYTES = 16 << 10
_MAX_FIELDS = 1000
_MAX_FIELD_NAME_LENGTH = 100


class TooManyValues(InvalidArgument):
    """A document has more values than the limits allow."""

    def __init__(self) -> None:
        super().__init__(
            f"invalid JSON: too many values: the limit is {VALUE_LIMIT} objects and array "
            f"elements, and {MEMBER_LIMIT} keys; a service's published port counts as two values"
        )


class DuplicateKey(InvalidArgument):
    """An object has the same key twice, with different values."""

    def __init__(self, key: str) -> None:
        super().__init__(
            f"invalid JSON: duplicate key {json.dumps(key[:64])} with different values"
        )


def strip_ports(raw: bytes) -> bytes:
    """Strip the ports from a container's JSON before counting values; they have their own limit."""
    return _PORT_ENTRY.sub(b"", raw, _MAX_PORT_ENTRIES) if len(raw) > VALUE_LIMIT else raw


def check_value_count(raw: bytes) -> None:
    """Reject JSON with too many values or levels, without decoding it. Errors: InvalidArgument."""
    if len(raw) <= VALUE_LIMIT and raw.count(b"[") + raw.count(b"{") < _MAX_DEPTH:
        return
    # Count the punctuation outside strings. A member has at most two strings: key and value.
    max_quotes = 4 * MEMBER_LIMIT + 2 * VALUE_LIMIT
    unescaped = raw.replace(b"\\\\", b"..").replace(b'\\"', b"..") if b'\\"' in raw else raw
    if unescaped.count(b'"') > max_quotes:
        raise TooManyValues
    punctuation = b"".join(unescaped.split(b'"')[::2])
    if _is_too_deep(punctuation):
        raise InvalidArgument("invalid JSON: exceeded max depth")
    members, objects = punctuation.count(b":"), punctuation.count(b"{")
    # A member or an element follows each comma and each opening bracket.
    elements = (
        punctuation.count(b",")
        + punctuation.count(b"[")
        + objects
        - punctuation.count(b"{}")
        - members
    )
    if members > MEMBER_LIMIT or objects + elements > VALUE_LIMIT:
        raise TooManyValues


def _is_too_deep(punctuation: bytes) -> bool:
    # Input with more brackets than these has too many values anyway.
    brackets = punctuation.translate(None, _NOT_BRACKETS)[: 4 * VALUE_LIMIT]
    return max(accumulate(map(_DEPTH_STEPS.__getitem__, brackets)), default=0) >= _MAX_DEPTH


def decode_if_canonical(raw: bytes) -> dict[str, Any] | None:
    """Decode a small object if it re-encodes to the same text, which rules out duplicate keys.

    Go clients send JSON in this form, and this check takes a tenth of the time of `KeyScanner`.
    """
    if len(raw) > _MAX_CANONICAL_BYTES:
        return None
    try:
        value = msgspec.json.decode(raw)
    except (msgspec.MsgspecError, ValueError):
        return None  # the scanner reports the error
    is_canonical = isinstance(value, dict) and msgspec.json.encode(value) == raw.rstrip(b"\n")
    return value if is_canonical else None


def fold_key(key: str) -> str:
    """Case-fold a key as Go's decoder does when it matches field names."""
    if len(key) > _MAX_FIELD_NAME_LENGTH:
        return key
    return (
        key.lower() if key.isascii() else key.lower().replace("\N{LATIN SMALL LETTER LONG S}", "s")
    )


class KeyScanner:
    """Checks the keys of JSON documents against the field names of the type `kind`."""

    def __init__(self, kind: Any) -> None:
        names = set(_iter_field_names(type_info(kind), set()))
        spellings = Counter(map(fold_key, names))
        # The scanner does not know which struct an object belongs to. If one struct has `name` and
        # another `Name`, neither key counts as an exact match.
        self._names = frozenset(name for name in names if spellings[fold_key(name)] == 1)
        self._folded_names = frozenset(spellings)

    def has_exact_keys(self, text: str) -> bool:
        """Return whether all keys match their field names exactly, including case. Thread-safe.

        Errors:  DuplicateKey; json.JSONDecodeError.
        """
        is_exact = True

        def check_object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
            nonlocal is_exact
            members = dict(pairs)
            if len(members) != len(pairs):
                is_exact = False
                for key, value in pairs:
                    if members[key] != value:
                        raise DuplicateKey(key)
            is_exact = is_exact and self._has_exact_members(members)
            return members

        # Numbers stay bytes: they are only compared, and 1 must differ from true and "1".
        json.JSONDecoder(
            object_pairs_hook=check_object,
            parse_int=str.encode,
            parse_float=str.encode,
            parse_constant=str.encode,
        ).decode(text)
        return is_exact

    def _has_exact_members(self, members: dict[str, Any]) -> bool:
        if len(members) > _MAX_FIELDS:  # a large map: normalizing costs less than checking its keys
            return False
        return self._names.issuperset(members) or self._folded_names.isdisjoint(
            map(fold_key, members.keys() - self._names)
        )


def _iter_field_names(kind: Type, seen: set[type]) -> Iterator[str]:
    """Yield the names of all fields of all structs in a type."""
    match kind:
        case StructType() if kind.cls not in seen:
            seen.add(kind.cls)
            for field in kind.fields:
                yield field.encode_name
                yield from _iter_field_names(field.type, seen)
        case Metadata():
            yield from _iter_field_names(kind.type, seen)
        case DictType():
            yield from _iter_field_names(kind.value_type, seen)
        case CollectionType():
            yield from _iter_field_names(kind.item_type, seen)
        case UnionType():
            for part in kind.types:
                yield from _iter_field_names(part, seen)
