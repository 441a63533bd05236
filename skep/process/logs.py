"""Configure logging: events with key-value pairs on stderr, as text or JSON lines.

The systemd journal records the time and priority itself, so text lines sent to it start with a
priority prefix (see sd-daemon(3)) and omit the timestamp and level.
"""

from __future__ import annotations

import logging
import os
import sys
from datetime import UTC, datetime
from enum import Enum
from functools import partial
from pathlib import Path

import structlog

from skep.process.log_records import build_log_record
from skep.process.printable import escape_control_characters
from skep.process.recent_logs import append_log_record

_LEVELS = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warn": logging.WARNING,
    "error": logging.ERROR,
    "fatal": logging.CRITICAL,
}
_SYSLOG_PRIORITIES = {"debug": 7, "info": 6, "warning": 4, "error": 3, "critical": 2}


def configure_logging(level: str, log_format: str, recent_log: Path | None = None) -> None:
    """Set the minimum log level and the output format. May be called again to reconfigure.

    Libraries that use the standard `logging` module log only warnings and errors.
    `recent_log` is a file for a copy of the last events: see `recent_logs.py`.
    """
    threshold = _LEVELS[level]
    renderer: structlog.typing.Processor
    if log_format == "json":
        processors: list[structlog.typing.Processor] = [structlog.processors.format_exc_info]
        renderer = structlog.processors.JSONRenderer()
    elif _is_journal():
        processors = [_escape_values, _append_stack_name]
        renderer = _render_for_journal
    else:
        # The console renderer lays out tracebacks itself.
        processors = [_escape_values, _append_stack_name]
        renderer = structlog.dev.ConsoleRenderer(
            colors=sys.stderr.isatty(), exception_formatter=structlog.dev.plain_traceback
        )
    structlog.configure(
        processors=[
            _unwrap_enums,
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True),
            *([partial(_copy_event, recent_log)] if recent_log else []),
            *processors,
            renderer,
        ],
        wrapper_class=structlog.make_filtering_bound_logger(threshold),
        logger_factory=structlog.PrintLoggerFactory(sys.stderr),
        cache_logger_on_first_use=False,
    )
    logging.basicConfig(level=max(threshold, logging.WARNING), stream=sys.stderr, force=True)
    if recent_log:
        logging.getLogger().addHandler(_CopyHandler(recent_log))


def _copy_event(
    path: Path, _logger: object, _method: str, event: structlog.typing.EventDict
) -> structlog.typing.EventDict:
    fields = dict(event)
    time, level, name = (fields.pop(key, "") for key in ("timestamp", "level", "event"))
    error = fields.pop("exc_info", None)
    if not isinstance(error, BaseException):
        error = sys.exception() if error else None
    append_log_record(path, build_log_record(time, level, name, fields, error))
    return event


class _CopyHandler(logging.Handler):
    """Copies the records of libraries, such as asyncio's about a failed task."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self._path = path

    def emit(self, record: logging.LogRecord) -> None:
        """Append a record to the recent log."""
        time = f"{datetime.fromtimestamp(record.created, UTC):%FT%T.%fZ}"
        fields = {"logger": record.name, "message": record.msg}
        error = record.exc_info[1] if record.exc_info else None
        copy = build_log_record(time, record.levelname.lower(), "library.log", fields, error)
        append_log_record(self._path, copy)


def _is_journal() -> bool:
    """Return whether stderr is connected to the journal (systemd.exec(5), JOURNAL_STREAM)."""
    try:
        stderr = os.fstat(sys.stderr.fileno())
    except (OSError, ValueError):
        return False
    return os.environ.get("JOURNAL_STREAM") == f"{stderr.st_dev}:{stderr.st_ino}"


_render_plain = structlog.dev.ConsoleRenderer(
    colors=False, pad_event_to=0, exception_formatter=structlog.dev.plain_traceback
)


def _render_for_journal(
    logger: structlog.typing.WrappedLogger, method: str, event: structlog.typing.EventDict
) -> str:
    """Prefix each line of an event with its priority: the journal stores lines separately."""
    event.pop("timestamp", None)
    priority = _SYSLOG_PRIORITIES.get(event.pop("level", ""), 6)
    lines = str(_render_plain(logger, method, event)).splitlines()
    return "\n".join(f"<{priority}>{line}" for line in lines)


def _unwrap_enums(
    _logger: object, _method: str, event: structlog.typing.EventDict
) -> structlog.typing.EventDict:
    """Replace each enum by its value; the renderers would print its class and name."""
    return {key: value.value if isinstance(value, Enum) else value for key, value in event.items()}


def _escape_values(
    _logger: object, _method: str, event: structlog.typing.EventDict
) -> structlog.typing.EventDict:
    """Escape control characters, which user-defined names may contain, to protect terminals."""
    return {
        key: escape_control_characters(value) if isinstance(value, str) else value
        for key, value in event.items()
    }


def _append_stack_name(
    _logger: object, _method: str, event: structlog.typing.EventDict
) -> structlog.typing.EventDict:
    """Move the field `stack` behind the event's name; the renderer takes it for a call stack."""
    if "stack" in event:
        event["event"] += f" stack={event.pop('stack')}"
    return event
