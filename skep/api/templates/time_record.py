"""Go's `time.Time` in UTC for templates, with the methods that are useful in log tags."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime

from skep.api.templates.limits import Budget
from skep.api.templates.values import Function, Record, Value
from skep.process.times import SECOND_NS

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
