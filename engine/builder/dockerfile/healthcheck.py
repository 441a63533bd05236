"""Parse the instruction HEALTHCHECK into a container's configuration.

Source:  the Dockerfile reference.
"""

from __future__ import annotations

from api.errors import InvalidArgument
from api.types.containers import HealthConfig
from engine.builder.dockerfile.flags import FlagNames, read_flags
from engine.builder.dockerfile.words import BACKSLASH, json_words, take_flags
from process.durations import duration_ns

_FIELDS = {
    "retries": "Retries",
    "interval": "Interval",
    "timeout": "Timeout",
    "start-period": "StartPeriod",
    "start-interval": "StartInterval",
}
_FLAGS = FlagNames(texts=_FIELDS)
_SHORTEST_NS = 1_000_000


def read_health(text: str, escape: str = BACKSLASH) -> HealthConfig:
    """Return the health check of `[--flag=value ...] CMD command` or `NONE`.

    Errors:  InvalidArgument.
    """
    words, text = take_flags(text, escape)
    flags = read_flags(words, _FLAGS)
    kind, *rest = text.split(None, 1) or [""]
    command = rest[0] if rest else ""
    match kind.upper():
        case "NONE" if command:
            raise InvalidArgument("HEALTHCHECK NONE takes no arguments")
        case "NONE":
            return HealthConfig(["NONE"])
        case "CMD":
            arguments = json_words(command)
            test = ["CMD-SHELL", command] if arguments is None else ["CMD", *arguments]
            if not command or arguments == []:
                raise InvalidArgument("Missing command after HEALTHCHECK CMD")
            given = {_FIELDS[name]: _option(name, flags.text(name)) for name in flags.values}
            return HealthConfig(test, **given)
    raise InvalidArgument(f'Unknown type "{kind[:64].upper()}" in HEALTHCHECK (try CMD)')


def _option(name: str, value: str) -> int:
    """Return a flag's number, durations in nanoseconds; 0 means the default."""
    if not value:
        return 0
    if name == "retries":
        if not value.isdecimal() or len(value) > 9:
            raise InvalidArgument(f"--retries must be a number from 0 on (not {value[:64]})")
        return int(value)
    span_ns = duration_ns(value)
    if span_ns is None:
        raise InvalidArgument(f'invalid duration "{value[:64]}" of --{name}: write it as 30s or 1m')
    if 0 < span_ns < _SHORTEST_NS:
        raise InvalidArgument(f'Interval "{name}" cannot be less than 1ms')
    return span_ns
