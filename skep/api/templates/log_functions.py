"""Docker's extra template functions for log tags (`--log-opt tag`): json, split, join, etc."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping

from skep.api.templates.errors import CallError
from skep.api.templates.escapes import is_invalid_byte, replace_special
from skep.api.templates.formatting import format_value
from skep.api.templates.limits import Budget
from skep.api.templates.values import Function, Missing, Record, Value, from_runes, to_runes

_JSON_SPECIAL = re.compile('[\0-\x1f"\\\\\u2028\u2029\udc80-\udcff]')
_NOT_ASCII = re.compile("[^\0-\x7f]")
# Go's `strings.Title` starts a word after whitespace, or any ASCII but letters, digits and `_`.
# The last set is a to z and all but ASCII, in the form that compiles 5 ms faster.
_WORD_START = re.compile(r"(?:\A|(?<=[\s\0-/:-@\[-^`{-\x7f]))[^\0-`{-\x7f]")


def _escape_json(rune: str) -> str:
    return json.dumps("\ufffd" if is_invalid_byte(rune) else rune)[1:-1]


def _json(budget: Budget, value: Value) -> bytes:
    budget.spend_steps(2)
    if isinstance(value, Missing):  # inside a map or a list, where JSON shows what it is
        value = value.plain
    if isinstance(value, Record) and b"MarshalText" in value.methods:
        value = value.methods[b"MarshalText"].call(budget)
    if isinstance(value, bytes):
        return b'"%b"' % replace_special(budget, _JSON_SPECIAL, _escape_json, value)
    if isinstance(value, list):
        return b"[%b]" % b",".join([_json(budget, element) for element in value])
    if isinstance(value, dict | Record):
        members = value.fields if isinstance(value, Record) else value
        budget.spend_steps(len(members))
        names = members if isinstance(value, Record) else sorted(members)
        pairs = [_json(budget, name) + b":" + _json(budget, members[name]) for name in names]
        return b"{%b}" % b",".join(pairs)
    if isinstance(value, float) and value.is_integer() and abs(value) < 1e21:
        return b"%d" % value
    return b"null" if value is None else format_value(budget, value)


def _split(budget: Budget, text: bytes, separator: bytes) -> list[bytes]:
    budget.spend_text(4 * (len(text) + len(separator)))
    budget.spend_steps(text.count(separator))
    return text.split(separator) if separator else [from_runes(rune) for rune in to_runes(text)]


def _join(budget: Budget, parts: list[bytes], separator: bytes) -> bytes:
    budget.spend_steps(len(parts))
    budget.spend_text(sum(map(len, parts)) + len(parts) * len(separator))
    return separator.join(parts)


def _map_runes(
    budget: Budget, special: re.Pattern[str], convert: Callable[[str], str], text: bytes
) -> bytes:
    def map_rune(rune: str) -> str:
        """Apply only one-to-one case mappings, as Go does: ß stays ß."""
        converted = "\ufffd" if is_invalid_byte(rune) else convert(rune)
        return converted if len(converted) == 1 else rune

    budget.spend_text(2 * len(text))
    return replace_special(budget, special, map_rune, text)


def _lower(budget: Budget, text: bytes) -> bytes:
    return _map_runes(budget, _NOT_ASCII, str.lower, text.lower())


def _upper(budget: Budget, text: bytes) -> bytes:
    return _map_runes(budget, _NOT_ASCII, str.upper, text.upper())


def _title(budget: Budget, text: bytes) -> bytes:
    budget.spend_text(8 * len(text))
    return _map_runes(budget, _WORD_START, str.title, text)


def _pad(budget: Budget, text: bytes, before: int, after: int) -> bytes:
    if not text:
        return text
    if before < 0 or after < 0:
        raise CallError("negative count")
    budget.spend_text(before + len(text) + after)
    return b" " * before + text + b" " * after


def _truncate(budget: Budget, text: bytes, length: int) -> bytes:
    if length < 0:
        raise CallError("negative length")
    budget.spend_text(min(len(text), length))
    return text[:length]


LOG_FUNCTIONS: Mapping[str, Function] = {
    "json": Function(_json, (object,)),
    "split": Function(_split, (bytes, bytes)),
    "join": Function(_join, (list, bytes)),
    "title": Function(_title, (bytes,)),
    "lower": Function(_lower, (bytes,)),
    "upper": Function(_upper, (bytes,)),
    "pad": Function(_pad, (bytes, int, int)),
    "truncate": Function(_truncate, (bytes, int)),
}
