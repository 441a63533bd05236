"""Parse times and durations on the command line, and format timestamps for output."""

from __future__ import annotations

import argparse
import re
import time
from datetime import UTC, datetime

from skep.api.labels.value_types import parse_duration
from skep.process.times import SECOND_NS, parse_duration_ns

_UNIX_TIME = re.compile(r"[0-9]{1,10}(\.[0-9]{1,9})?")


def parse_since(text: str) -> str:
    """Convert the value of --since to a Unix time. Errors: ArgumentTypeError.

    As for docker, a duration counts back from now, a time without a zone is local, and an empty
    value stays empty.
    """
    if not text or _UNIX_TIME.fullmatch(text):
        return text
    try:
        if (duration_ns := parse_duration(text) or parse_duration_ns(text)) is None:
            since_s = datetime.fromisoformat(text).timestamp()
        else:
            since_s = time.time() - duration_ns / 1e9
    except (ValueError, OverflowError, OSError):
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a time: write 10m, 2026-01-31T12:00:00Z or a Unix time"
        ) from None
    return f"{max(since_s, 0):.6f}"


def parse_age_ns(text: str) -> int | None:
    """Convert a duration before now, such as `2h` or `2h ago`; return None for any other text."""
    return parse_duration(text.strip().removesuffix(" ago"))


def parse_point_in_time(text: str) -> str:
    """Convert a time, or a duration before now, to RFC 3339. Errors: ArgumentTypeError.

    A time without a zone is local. One without a fraction stands for the end of its second, so
    that a time copied from a listing includes the listed object.
    """
    stripped = text.strip()
    try:
        if (duration_ns := parse_age_ns(text)) is not None:
            moment = datetime.fromtimestamp(time.time() - duration_ns / 1e9, UTC)
        elif _UNIX_TIME.fullmatch(stripped) and len(stripped) > len("YYYYMMDD"):
            moment = datetime.fromtimestamp(float(stripped), UTC)
        else:
            moment = datetime.fromisoformat(re.sub(" UTC$", "Z", stripped))
        return moment.replace(microsecond=moment.microsecond or 999_999).astimezone(UTC).isoformat()
    except (ValueError, OverflowError, OSError):
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a time: write 2h, 3d, '2026-01-31 12:00' or 2026-01-31T12:00:00Z"
        ) from None


def parse_lifetime_s(text: str) -> int:
    """Convert a duration such as 90m or 30d to whole seconds. Errors: ArgumentTypeError."""
    if (lifetime_s := (parse_duration(text) or 0) // SECOND_NS) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is not a lifetime: write 15m, 8h or 30d")
    return lifetime_s


def format_age_s(age_s: int) -> str:
    """Format an age with its two largest units, such as `3h 12m`."""
    days, hours, minutes = age_s // 86400, age_s // 3600 % 24, age_s // 60 % 60
    if days:
        return f"{days}d {hours}h"
    if hours:
        return f"{hours}h {minutes}m"
    return f"{minutes}m {age_s % 60}s" if minutes else f"{age_s}s"


def format_unix_time(time_s: int) -> str:
    """Format a Unix timestamp as `format_time` does."""
    return format_time(datetime.fromtimestamp(time_s, UTC).isoformat())


def format_time(api_time: str) -> str:
    """Format an API timestamp in UTC, with second precision."""
    return datetime.fromisoformat(api_time).astimezone(UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
