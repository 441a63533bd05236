"""Parse and format the timestamps of requests and log lines, as nanoseconds since the epoch."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta, timezone

from skep.api.errors import InvalidArgument
from skep.process.times import SECOND_NS, parse_duration_ns

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MAX_NS = int((datetime.max.replace(tzinfo=UTC) - _EPOCH).total_seconds()) * SECOND_NS - 1

_SECONDS = re.compile(r"([+-]?)([0-9]{1,18})(?:\.([0-9]{0,9})[0-9]*)?")
_RFC3339 = re.compile(
    r"([0-9]{4})-([0-9]{2})-([0-9]{2})(?:T([0-9]{2})(?::([0-9]{2})(?::([0-9]{2})(?:\.([0-9]{1,9})"
    r"[0-9]*)?)?)?)?(Z|[+-][0-9]{2}:[0-9]{2})?"
)


def parse_timestamp(text: str) -> int:
    """Parse a `since` or `until` value: Unix seconds with an optional fraction, or RFC 3339.

    The default time zone is UTC. The time of day, or its minutes or seconds, may be omitted.

    Errors:  InvalidArgument.
    """
    if match := _SECONDS.fullmatch(text):
        sign, seconds, fraction = match.groups()
        value = int(seconds) * SECOND_NS + int((fraction or "").ljust(9, "0"))
        return max(min(-value if sign == "-" else value, _MAX_NS), -_MAX_NS)
    if match := _RFC3339.fullmatch(text):
        return _parse_rfc3339_match(text, match)
    raise InvalidArgument(f'failed to parse value as time or duration: "{text}"')


def parse_until(text: str, now_ns: int) -> int:
    """Parse an `until` filter: a timestamp, or a duration before now, such as "1h30m".

    Errors:  InvalidArgument.
    """
    age_ns = parse_duration_ns(text[1:] if text.startswith(("+", "-")) else text)
    if age_ns is None:
        return parse_timestamp(text)
    return now_ns + age_ns if text.startswith("-") else now_ns - age_ns


def _parse_rfc3339_match(text: str, match: re.Match[str]) -> int:
    year, month, day, hour, minute, second, fraction, zone = match.groups()
    try:
        parsed = datetime(
            int(year), int(month), int(day), int(hour or 0), int(minute or 0), int(second or 0),
            tzinfo=_parse_zone(zone),
        )  # fmt: skip
        seconds = (parsed - _EPOCH) // timedelta(seconds=1)
    except (ValueError, OverflowError) as error:
        raise InvalidArgument(f'parsing time "{text}": {error}') from error
    return seconds * SECOND_NS + int((fraction or "").ljust(9, "0"))


def _parse_zone(text: str | None) -> timezone:
    if text is None or text == "Z":
        return UTC
    offset = timedelta(hours=int(text[1:3]), minutes=int(text[4:6]))
    return timezone(-offset if text[0] == "-" else offset)


def format_utc(time_ns: int) -> str:
    """Format a time as RFC 3339 in UTC, with nine fractional digits and no zone suffix.

    The fixed width makes the strings sort chronologically. Times outside the years 1 to 9999 are
    clamped.
    """
    seconds, nanoseconds = divmod(min(time_ns, _MAX_NS), SECOND_NS)
    try:
        time = _EPOCH + timedelta(seconds=seconds)
    except OverflowError:
        return "0001-01-01T00:00:00.000000000"
    return f"{time.year:04}{time:-%m-%dT%H:%M:%S}.{nanoseconds:09}"
