"""Parse the HEALTHCHECK instruction into a `HealthConfig`.

Source:  the Dockerfile reference.
"""

from __future__ import annotations

from engine.builder.dockerfile.words import (
    BACKSLASH,
    FlagSpec,
    parse_flags,
    parse_json_array,
    split_flags,
)
from skep.api.errors import InvalidArgument
from skep.api.types.containers import HealthConfig
from skep.process.times import MILLISECOND_NS, parse_duration_ns

_FIELD_BY_FLAG = {
    "retries": "Retries",
    "interval": "Interval",
    "timeout": "Timeout",
    "start-period": "StartPeriod",
    "start-interval": "StartInterval",
}
_FLAGS = FlagSpec(strings=_FIELD_BY_FLAG)
_MIN_DURATION_NS = MILLISECOND_NS


def parse_healthcheck(text: str, escape: str = BACKSLASH) -> HealthConfig:
    """Return the health check of `[--flag=value ...] CMD command` or `NONE`.

    Errors:  InvalidArgument.
    """
    flag_words, text = split_flags(text, escape)
    flags = parse_flags(flag_words, _FLAGS)
    kind, *rest = text.split(None, 1) or [""]
    command = rest[0] if rest else ""
    match kind.upper():
        case "NONE" if command:
            raise InvalidArgument("HEALTHCHECK NONE takes no arguments")
        case "NONE":
            return HealthConfig(["NONE"])
        case "CMD":
            arguments = parse_json_array(command)
            test = ["CMD-SHELL", command] if arguments is None else ["CMD", *arguments]
            if not command or arguments == []:
                raise InvalidArgument("Missing command after HEALTHCHECK CMD")
            options = {
                _FIELD_BY_FLAG[name]: _parse_option(name, flags.get(name)) for name in flags.values
            }
            return HealthConfig(test, **options)
    raise InvalidArgument(f'Unknown type "{kind[:64].upper()}" in HEALTHCHECK (try CMD)')


def _parse_option(name: str, value: str) -> int:
    """Parse a flag's value as a count, or as a duration in nanoseconds; 0 means the default."""
    if not value:
        return 0
    if name == "retries":
        if not value.isdecimal() or len(value) > 9:
            raise InvalidArgument(f"--retries must be a non-negative integer (not {value[:64]})")
        return int(value)
    value_ns = parse_duration_ns(value)
    if value_ns is None:
        raise InvalidArgument(
            f'invalid duration "{value[:64]}" for --{name}: use a value such as 30s or 1m'
        )
    if 0 < value_ns < _MIN_DURATION_NS:
        raise InvalidArgument(f'Interval "{name}" cannot be less than 1ms')
    return value_ns
