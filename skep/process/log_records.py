"""A log event as data: the entries of `recent_logs.py`."""

from __future__ import annotations

from collections.abc import Mapping
from traceback import walk_tb
from typing import Final

from msgspec import Struct

_MAX_VALUE_LENGTH: Final = 2000
_MAX_FRAMES: Final = 30
_MAX_EXCEPTIONS: Final = 5

LogValue = str | int | float | bool | None


class LoggedException(Struct, frozen=True):
    """An exception. A frame is `MODULE:LINE FUNCTION`, and the innermost one is last."""

    Type: str
    Message: str
    Frames: list[str]


class LogRecord(Struct, frozen=True, omit_defaults=True):
    """A log event. In `Exceptions`, each exception precedes its causes."""

    Time: str
    Level: str
    Event: str
    Fields: dict[str, LogValue] = {}
    Exceptions: list[LoggedException] = []


def build_log_record(
    time: str, level: str, event: str, fields: Mapping[str, object], error: BaseException | None
) -> LogRecord:
    """Return the record of an event, with limits on its texts and tracebacks."""
    exceptions: list[LoggedException] = []
    while error is not None and len(exceptions) < _MAX_EXCEPTIONS:
        frames = [
            f"{frame.f_globals.get('__name__')}:{line} {frame.f_code.co_name}"
            for frame, line in walk_tb(error.__traceback__)
        ]
        exceptions.append(
            LoggedException(type(error).__name__, _to_text(error), frames[-_MAX_FRAMES:])
        )
        is_group = isinstance(error, BaseExceptionGroup)
        error = error.args[1][0] if is_group else error.__cause__ or error.__context__
    values = {
        key: value if type(value) in (int, float, bool, type(None)) else _to_text(value)
        for key, value in fields.items()
    }
    return LogRecord(time, level, _to_text(event), values, exceptions)  # type: ignore[arg-type] # mypy does not narrow by `type(…) in`


def _to_text(value: object) -> str:
    return str(value)[:_MAX_VALUE_LENGTH].encode(errors="replace").decode()
