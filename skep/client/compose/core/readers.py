"""Readers, the combinators of the compose schema: each validates a value and normalizes it."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from fractions import Fraction
from typing import Any, Final

from skep.api.go_text import parse_size
from skep.client.compose.core.report import InvalidValue
from skep.client.compose.core.scalars import reformat_scalar
from skep.client.compose.core.values import Dictionary, Section, Value
from skep.client.compose.core.yaml_nodes import OVERRIDE, RESET
from skep.process.times import parse_duration_ns

Reader = Callable[[Value], Any]

LABEL_BLOCK: Final = "x-skep"
MISPLACED_BLOCK: Final = (
    "ignored here: put it directly in a service, secret, config, volume or network"
)

_BOOLEANS: Final = {
    **dict.fromkeys(("true", "yes", "y", "on"), True),
    **dict.fromkeys(("false", "no", "n", "off"), False),
}
_INTEGER: Final = re.compile(r"[-+]?[0-9]{1,19}")
_DECIMAL: Final = re.compile(r"(?:[0-9]{1,9}(?:\.[0-9]{0,20})?|\.[0-9]{1,20})(?:[eE][-+]?[0-9])?")
_LONG_UNIT: Final = re.compile(r"(?<![0-9.])([0-9]*\.?[0-9]+)([dw])")
_HOURS: Final = {"d": 24, "w": 7 * 24}
_SYSTEMS: Final = ("", "linux", "windows", "darwin", "freebsd")
_OCTAL: Final = re.compile(r"(?:0o)?[0-7]{1,5}")
_MAX_INT64: Final = 2**63 - 1

read_text: Final[Reader] = Value.as_text


def read_path(value: Value) -> str:
    """Read a path, and make it absolute."""
    return value.scope.resolve_path(value.as_text())


def read_bool(value: Value) -> bool:
    """Read a boolean."""
    flag = _BOOLEANS.get(value.as_text().lower())
    if flag is None:
        raise InvalidValue("must be true or false")
    return flag


def read_int(value: Value) -> int:
    """Read an integer."""
    number = value.as_scalar()
    if isinstance(number, str) and _INTEGER.fullmatch(number):
        number = int(number)
    if isinstance(number, float) and number.is_integer():
        number = int(number)
    if type(number) is not int or abs(number) > _MAX_INT64:
        raise InvalidValue("must be a whole number")
    return number


def read_count(value: Value) -> int:
    """Read a non-negative integer."""
    number = read_int(value)
    if number < 0:
        raise InvalidValue("must not be negative")
    return number


def read_ratio(value: Value) -> float:
    """Read a decimal number."""
    return float(_read_decimal(value))


def read_nano_cpus(value: Value) -> int:
    """Read a number of CPUs, and return it in nano-CPUs."""
    if value.node.content and not value.as_text():
        return 0  # an unset variable
    nano_cpus = _read_decimal(value) * 10**9
    if nano_cpus.denominator != 1 or nano_cpus > _MAX_INT64:
        raise InvalidValue("must be a number of CPUs with at most nine decimals")
    return int(nano_cpus)


def _read_decimal(value: Value) -> Fraction:
    text = value.as_text()
    if not _DECIMAL.fullmatch(text):
        raise InvalidValue("must be a number, such as 0.5")
    return Fraction(text)


def read_size(value: Value) -> int:
    """Read a size in bytes."""
    scalar = value.as_scalar()
    size = scalar if type(scalar) is int else parse_size(re.sub(r"^\.", "0.", str(scalar)))
    if size is None or not 0 <= size <= _MAX_INT64:
        raise InvalidValue("must be a size, such as 512M or 1.5G")
    return size


def read_size_or_unlimited(value: Value) -> int:
    """Read a size in bytes, or -1."""
    return -1 if value.as_text() == "-1" else read_size(value)


def read_duration(value: Value) -> int:
    """Read a duration, and return it in nanoseconds."""
    text = value.as_text()
    if len(text) < 100:  # Compose also knows days and weeks
        text = _LONG_UNIT.sub(lambda part: f"{float(part[1]) * _HOURS[part[2]]:f}h", text)
    duration_ns = 0 if text == "0" else parse_duration_ns(text) if len(text) < 100 else None
    if duration_ns is None or duration_ns > _MAX_INT64:
        raise InvalidValue("must be a duration with a unit, such as 30s or 1m30s")
    return duration_ns


def read_platform(value: Value) -> str:
    """Read a platform. An architecture alone, such as `arm64`, means Linux."""
    text = value.as_text()
    return text if "/" in text or text.lower() in _SYSTEMS else f"linux/{text}"


def read_file_mode(value: Value) -> int:
    """Read permissions: a YAML number, or octal digits in quotes."""
    text = value.as_text()
    if isinstance(value.as_scalar(), str):
        if not _OCTAL.fullmatch(text):
            raise InvalidValue("must be an octal mode, such as 0440")
        if value.report.is_compose or text == value.node.content or "o" in text:
            return int(text, 8)
        value.report.warn_of_dialect(value.location, "a mode from a variable is a decimal number")
    elif _OCTAL.fullmatch(text) and not text.startswith("0"):
        value.report.warn(value.location, "this mode is a decimal number: an octal starts with 0")
    mode = read_count(value)
    if mode > 0o7777:
        raise InvalidValue("must be an octal mode, such as 0440")
    return mode


def one_of(*choices: str) -> Reader:
    """Return a reader that accepts one of `choices`. An empty string selects the default."""

    def read(value: Value) -> str:
        word = value.as_text().lower()
        if word and word not in choices:
            raise InvalidValue(f"must be one of {', '.join(choices)}")
        return word

    return read


def list_of(read_item: Reader) -> Reader:
    """Return a reader for a list whose items are read by `read_item`."""

    def read(value: Value) -> list[Any]:
        items = []
        for item in value.iterate_items():
            try:
                if item.node.tag == RESET:
                    item.report.require_compose()
                elif item.is_null:
                    item.report.reject(item.location, "is empty: remove it, or put it in quotes")
                else:
                    items.append(read_item(item))
            except InvalidValue as error:
                item.report.reject(item.location, str(error))
        return items

    return read


def one_or_list_of(read_item: Reader) -> Reader:
    """Return a reader that accepts either a list or a single item."""
    read_list = list_of(read_item)
    return lambda value: read_list(value) if value.is_list else [read_item(value)]


def dictionary_of(read_entry: Reader) -> Reader:
    """Return a reader for a mapping with user-defined keys."""

    def read(value: Value) -> Dictionary:
        dictionary = Dictionary(value.location)
        for key, entry in value.iterate_entries():
            _read_entry(dictionary, key, entry, read_entry)
        return dictionary

    return read


def section_of(
    keys: Mapping[str, Reader], *, required: Iterable[str] = (), docker_allows_others: bool = False
) -> Reader:
    """Return a reader for a mapping with fixed keys. Extension keys (`x-`) are also allowed."""

    def read(value: Value) -> Section:
        section = Section(value.location)
        seen_keys = set()
        for key, entry in value.iterate_entries():
            if key not in keys:
                _report_unknown_key(key, entry, keys, docker_allows_others)
            elif not entry.is_null or entry.node.tag == RESET:
                seen_keys.add(key)
                _read_entry(section, key, entry, keys[key])
            elif key in ("command", "entrypoint"):  # null restores the image's value
                section.replaced.add(key)
        for key in required:
            if key not in seen_keys or key in section.replaced - section.keys():
                raise InvalidValue(f"lacks the key {key}")
        return section

    return read


def _read_entry(section: Section, key: str, entry: Value, read: Reader) -> None:
    if entry.node.tag in (RESET, OVERRIDE):
        entry.report.require_compose()
        section.replaced.add(key)
    try:
        if entry.node.tag != RESET:
            section.put(key, read(entry), entry.location)
    except InvalidValue as error:
        entry.report.reject(entry.location, str(error))


def _report_unknown_key(key: str, entry: Value, keys: Collection[str], docker_allows: bool) -> None:
    if key == LABEL_BLOCK and not entry.node.has_anchor:
        entry.report.warn(entry.location, MISPLACED_BLOCK)
    if key.startswith("x-"):
        may_be_block = key != LABEL_BLOCK and not entry.node.has_anchor
        if may_be_block and LABEL_BLOCK in keys and _is_mistyped_block(key):
            entry.report.warn(entry.location, f"ignored: did you mean {LABEL_BLOCK}?")
        return
    message = "unknown key" + entry.report.suggest(key, keys)
    if docker_allows and not entry.report.is_compose:
        entry.report.warn(entry.location, message)
    else:
        entry.report.reject(entry.location, message)


def _is_mistyped_block(key: str) -> bool:
    """Return whether a key differs from `x-skep` in one letter, in their order or in their case."""
    key = key.lower()
    if len(key) == len(LABEL_BLOCK):
        differences = sum(a != b for a, b in zip(key, LABEL_BLOCK, strict=True))
        return differences <= 1 or sorted(key) == sorted(LABEL_BLOCK)
    shorter, longer = sorted((key, LABEL_BLOCK), key=len)
    return len(longer) == len(shorter) + 1 and any(
        longer[:index] + longer[index + 1 :] == shorter for index in range(len(longer))
    )


def assignments(default: str | None) -> Reader:
    """Return a reader for a mapping or a list of `KEY=value`. A bare key gets `default`."""

    def read_entry(value: Value) -> str | None:
        if value.is_null:
            return default
        text = value.as_text()
        if not value.node.is_plain or text != value.node.content:
            return text
        reformatted = reformat_scalar(text)
        if reformatted != text:
            message = "YAML changes an unquoted number, boolean or date: put the value in quotes"
            value.report.warn(value.location, message)
        return reformatted

    read_mapping = dictionary_of(read_entry)
    read_list = list_of(lambda item: (item.as_text(), item.location))

    def read(value: Value) -> Any:
        if not value.is_list:
            return read_mapping(value)
        dictionary = Dictionary(value.location)
        for text, location in read_list(value):
            key, separator, assigned = text.partition("=")
            dictionary.put(key, assigned if separator else default, location)
        return dictionary

    return read


def short_or_long(read_short: Reader, read_long: Reader) -> Reader:
    """Return a reader that passes mappings to `read_long`, and other values to `read_short`."""
    return lambda value: read_long(value) if value.is_mapping else read_short(value)


def shorthand_for(key: str, read_key: Reader = read_text) -> Reader:
    """Return a reader that expands a short form to a section with one key."""
    return lambda value: Section(value.location, **{key: read_key(value)})


def names_with_defaults(**defaults: Any) -> Reader:
    """Return a reader that expands a list of names to a mapping from name to default section."""
    read_list = list_of(lambda item: (item.as_text(), item.location))

    def read(value: Value) -> Dictionary:
        dictionary = Dictionary(value.location)
        for name, location in read_list(value):
            dictionary.put(name, Section(location, **defaults), location)
        return dictionary

    return read
