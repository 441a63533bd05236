"""The types of label values: switches, durations, numbers, choices, and text with a syntax.

`parse` accepts only a label's original syntax, so that all releases interpret a stored value the
same way. `respell` normalizes the other accepted forms to that syntax before a new value is
stored (decision 0079).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from fractions import Fraction
from typing import Final, Generic, TypeVar

from msgspec import Struct

from skep.api.cluster_errors import InvalidSpec
from skep.process.times import DAY_NS, parse_duration_ns

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)
U = TypeVar("U")
S = TypeVar("S", bound=str)

ON_WORDS: Final = ("true", "auto", "on", "yes", "1", "enabled")
OFF_WORDS: Final = ("false", "off", "no", "0", "never", "none", "manual", "disabled")
MAX_COUNT: Final = 999_999_999
MAX_PORT: Final = 65535

_MAX_DURATION_NS: Final = 100 * 365 * DAY_NS
_DURATION_PART = re.compile(r"([0-9]{1,20}(?:\.[0-9]{1,20})?)\s*+([a-z]++)\s*+")
_UNITS: Final = {
    **dict.fromkeys(("sec", "secs", "second", "seconds"), "s"),
    **dict.fromkeys(("min", "mins", "minute", "minutes"), "m"),
    **dict.fromkeys(("hr", "hrs", "hour", "hours"), "h"),
}
_DAYS: Final = {
    **dict.fromkeys(("d", "day", "days"), 1),
    **dict.fromkeys(("w", "week", "weeks"), 7),
    **dict.fromkeys(("y", "year", "years"), 365),
}


class ValueType(Struct, Generic[T_co], frozen=True):
    """The syntax of a label's value.

    kind:     the type's name in the docs: switch, duration, integer, choice, list, text, ...
    hint:     the valid values; completes the sentence "write …".
    parse:    raises ValueError for invalid input. Its message, if any, replaces the hint.
    zero:     the value of an absent label without a default.
    words:    the keywords that shell completion offers.
    respell:  normalizes a lowercase alternative form to one that `parse` accepts.
    """

    kind: str
    hint: str
    parse: Callable[[str], T_co]
    zero: T_co
    words: tuple[str, ...] = ()
    minimum: str = ""
    maximum: str = ""
    respell: Callable[[str], str] | None = None


def label_error(label: str, reason: str) -> InvalidSpec:
    """Return the error for an invalid label."""
    return InvalidSpec(f"label {label}: {reason}")


def unquote(text: str) -> str:
    """Strip whitespace, and the quotes that YAML's list form leaves in `- name="value"`."""
    text = text.strip()
    is_quoted = len(text) > 1 and text[0] == text[-1] and text[0] in "\"'"
    return text[1:-1].strip() if is_quoted else text


def parse_duration(text: str) -> int | None:
    """Return a duration in nanoseconds, or None if the text is invalid.

    Accepts Go's syntax, and also whitespace, long unit names, days, weeks and years (365 days).
    """
    lowered, position, total_ns = text.lower(), 0, 0
    if lowered == "0":
        return 0
    while position < len(lowered) or not position:
        part = _DURATION_PART.match(lowered, position)
        part_ns = None if part is None else _convert_to_ns(part[1], part[2])
        if part is None or part_ns is None:
            return None
        position, total_ns = part.end(), total_ns + part_ns
    # Clamp the duration: a longer one would behave the same, but could overflow when stored.
    return min(total_ns, _MAX_DURATION_NS)


def _convert_to_ns(number: str, unit: str) -> int | None:
    """Convert a number with a unit to nanoseconds; return None for an unknown unit.

    Only the unit is passed to `parse_duration_ns`, which would reject a value that overflows.
    """
    unit_ns = parse_duration_ns(
        f"{24 * _DAYS[unit]}h" if unit in _DAYS else f"1{_UNITS.get(unit, unit)}"
    )
    return None if unit_ns is None else int(Fraction(number) * unit_ns)


def match(pattern: str, text: str, flags: int = 0) -> re.Match[str]:
    """Match an entire string. Errors: ValueError, without a message."""
    result = re.fullmatch(pattern, text, flags)
    if result is None:
        raise ValueError
    return result


def text(hint: str, pattern: str = "(?s).*", kind: str = "text") -> ValueType[str]:
    """Return the type of a string that matches a regular expression."""
    return ValueType(kind, hint, lambda value: match(pattern, value)[0], "")


def sequence(
    hint: str, parse: Callable[[str], tuple[T, ...]], words: tuple[str, ...] = ()
) -> ValueType[tuple[T, ...]]:
    """Return the type of a list."""
    return ValueType("list", hint, parse, (), words)


def integer(minimum: int, maximum: int, hint: str = "") -> ValueType[int]:
    """Return the type of a whole number within bounds."""

    def parse(value: str) -> int:
        number = int(match(f"[0-9]{{1,{len(str(maximum))}}}", value)[0])
        if not minimum <= number <= maximum:
            raise ValueError
        return number

    hint = hint or f"a number from {minimum} to {maximum}"
    return ValueType("integer", hint, parse, 0, minimum=str(minimum), maximum=str(maximum))


def duration(minimum: str = "", maximum: str = "", example: str = "30s or 5m") -> ValueType[int]:
    """Return the type of a duration within bounds. Its value is in nanoseconds."""

    def parse(value: str) -> int:
        value_ns = parse_duration(value)
        if value_ns is None or value_ns < min_ns or (max_ns and value_ns > max_ns):
            raise ValueError
        return value_ns

    min_ns, max_ns = parse_duration(minimum) or 0, parse_duration(maximum) or 0
    if minimum:
        bounds = f" from {minimum} to {maximum}" if maximum else f" of at least {minimum}"
    else:
        bounds = f" of at most {maximum}" if maximum else ""
    hint = f"a duration{bounds}, such as {example}"
    return ValueType("duration", hint, parse, 0, minimum=minimum, maximum=maximum)


def choice(choices: Iterable[S], *, ignores: str = "", ignores_case: bool = True) -> ValueType[S]:
    """Return the type of a choice among fixed words. Separators in `ignores` are ignored."""
    deletion_table = str.maketrans("", "", ignores)
    words = tuple(choices)
    choices_by_key = {word.translate(deletion_table): word for word in words}

    def parse(value: str) -> S:
        key = (value.lower() if ignores_case else value).translate(deletion_table)
        if key not in choices_by_key:
            raise ValueError
        return choices_by_key[key]

    hint = f"{', '.join(words[:-1])} or {words[-1]}"
    return ValueType("choice", hint, parse, words[0], tuple(map(str, words)), respell=str)


def switch(on: str, off: str, parse: Callable[[str], bool]) -> ValueType[bool]:
    """Return the type of a switch. It accepts all `ON_WORDS` and `OFF_WORDS`, in any case."""
    return ValueType(
        "switch",
        f"{on} or {off}",
        parse,
        zero=False,
        words=(on, off),
        respell=respell_switch(on, off),
    )


def respell_switch(on: str, off: str) -> Callable[[str], str]:
    """Return a function that converts all `ON_WORDS` to `on`, and all `OFF_WORDS` to `off`."""
    return lambda word: on if word in ON_WORDS else off if word in OFF_WORDS else ""


def or_off(base: ValueType[T], off: U, words: str = "off") -> ValueType[T | U]:
    """Extend `base` to also accept `OFF_WORDS`, which yield the value of the `off` argument.

    words: a space-separated list of the `OFF_WORDS` that are stored as written. The others are
           normalized to the first word in the list.
    """
    stored_words = words.split()
    return ValueType(
        base.kind,
        f"{base.hint}, or {stored_words[0]}",
        lambda value: off if value.lower() in stored_words else base.parse(value),
        off,
        (*base.words, stored_words[0]),
        base.minimum,
        base.maximum,
        # Do not read 0 as off: for a duration or a number, it could also mean "at once".
        lambda word: stored_words[0] if word in OFF_WORDS and word != "0" else "",
    )


def _parse_boolean(value: str) -> bool:
    return match("(true|yes|on|1)|false|no|off|0", value.lower())[1] is not None


def _parse_auto(value: str) -> bool:
    if value not in ("auto", "") and value.lower() not in OFF_WORDS:
        raise ValueError
    return value == "auto"


BOOLEAN: Final = switch("true", "false", _parse_boolean)
AUTO: Final = switch("auto", "off", _parse_auto)
"""The switch type for labels with `is_raw`: only the exact stored value `auto` means on."""

URL_PATTERN: Final = r"(?i)https?://[^\s/?#]+(?:[/?]\S*)?"
URL: Final = text("an address such as http://host:port", URL_PATTERN, "URL")
SECRET_NAME: Final = text("the name of one secret", "[^,]+", "secret")
SECRET_OR_CONFIG: Final = text("the name of a secret or config", "[A-Za-z0-9][A-Za-z0-9_.-]{0,63}")


SHELL_COMMAND: Final = text("a shell command", r"(?s)\s*[^\s\0][^\0]*", "command")
MAX_COMMAND_LENGTH: Final = 8192
