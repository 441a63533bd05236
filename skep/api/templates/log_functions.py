"""Docker's extra template functions for log tags (`--log-opt tag`), and Go's `time.Time` in UTC."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime

from skep.api.templates.errors import CallError
from skep.api.templates.escapes import is_invalid_byte, replace_special
from skep.api.templates.formatting import format_value
from skep.api.templates.limits import Budget
from skep.api.templates.values import Function, Missing, Record, Value, from_runes, to_runes
from skep.process.times import SECOND_NS

_JSON_SPECIAL = re.compile('[\0-\x1f"\\\\\u2028\u2029\udc80-\udcff]')
_NOT_ASCII = re.compile("[^\0-\x7f]")
# Go's `strings.Title` starts a word after whitespace, or any ASCII but letters, digits and `_`.
# The last character class matches a-z and non-ASCII. It is negated, which compiles 5 ms faster.
_WORD_START = re.compile(r"(?:\A|(?<=[\s\0-/:-@\[-^`{-\x7f]))[^\0-`{-\x7f]")

# Maps the elements of Go's reference time layout to strftime. Longer keys precede their prefixes.
_STRFTIME: Mapping[bytes, str] = {
    b"January": "%B", b"Jan": "%b", b"Monday": "%A", b"Mon": "%a", b"MST": "UTC", b"2006": "%Y",
    b"002": "%j", b"01": "%m", b"02": "%d", b"03": "%I", b"04": "%M", b"05": "%S", b"06": "%y",
    b"15": "%H", b"1": "%-m", b"_2006": "_%Y", b"_2": "%e", b"2": "%-d", b"3": "%-I", b"4": "%-M",
    b"5": "%-S", b"PM": "%p", b"pm": "%P", b"Z07:00": "Z", b"Z0700": "Z", b"Z07": "Z",
    b"-07:00": "+00:00", b"-0700": "+0000", b"-07": "+00",
}  # fmt: skip
_LAYOUT_ELEMENT = re.compile(
    rb"[.,](?:0{1,9}|9{1,9})(?![0-9])|" + b"|".join(map(re.escape, _STRFTIME))
)


def _escape_json(rune: str) -> str:
    return json.dumps("\ufffd" if is_invalid_byte(rune) else rune)[1:-1]


def _json(budget: Budget, value: Value) -> bytes:
    budget.spend_steps(2)
    if isinstance(value, Missing):  # nested in a map or a list: encode its plain value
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


def build_time_record(time_ns: int) -> Record:
    """Return a Unix time in nanoseconds as a `time.Time` value for templates."""
    seconds, nanoseconds = divmod(time_ns, SECOND_NS)
    utc_time = datetime.fromtimestamp(seconds, UTC)

    def format_time(budget: Budget, layout: bytes) -> bytes:
        def format_element(element: re.Match[bytes]) -> bytes:
            budget.spend_steps(2)
            if element[0] in _STRFTIME:
                return utc_time.strftime(_STRFTIME[element[0]]).encode()
            fraction = element[0][:1] + (b"%09d" % nanoseconds)[: len(element[0]) - 1]
            return fraction.rstrip(b"0").rstrip(b".,") if element[0].endswith(b"9") else fraction

        budget.spend_text(16 * len(layout))
        return _LAYOUT_ELEMENT.sub(format_element, layout)

    text = format_time(Budget(), b"2006-01-02 15:04:05.999999999 -0700 MST")
    getters: dict[bytes, Callable[[Budget], Value]] = {
        b"UTC": lambda _: record,
        b"String": lambda _: text,
        b"MarshalText": lambda budget: format_time(budget, b"2006-01-02T15:04:05.999999999Z07:00"),
        b"Unix": lambda _: seconds,
        b"UnixMilli": lambda _: time_ns // 10**6,
        b"UnixNano": lambda _: time_ns,
        b"Year": lambda _: utc_time.year,
        b"Day": lambda _: utc_time.day,
        b"Hour": lambda _: utc_time.hour,
        b"Minute": lambda _: utc_time.minute,
        b"Second": lambda _: utc_time.second,
    }
    methods = {name: Function(getter) for name, getter in getters.items()}
    methods[b"Format"] = Function(format_time, (bytes,))
    record = Record("time.Time", {}, methods, text)
    return record
