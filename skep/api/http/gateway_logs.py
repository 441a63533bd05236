"""The query parameters of the gateway's access log, which managers and nodes both parse."""

from __future__ import annotations

import re
import string
from typing import Final
from urllib.parse import quote

from skep.api.errors import InvalidArgument
from skep.api.gateway_logs import MAX_PAGE_ENTRIES, GatewayLogFilter, PageRequest
from skep.api.http.query import Arguments
from skep.process.printable import sanitize_line
from skep.process.times import parse_duration_ns

FILTER_PARAMETERS: Final = {
    "host": (str, "Only requests for this host name. Repeatable."),
    "path": (str, "Only paths that start with this text. Repeatable."),
    "status": (str, "Only this status (`502`) or class (`5xx`); 0 is no response. Repeatable."),
    "slower-than": (str, "Only requests that took longer than this duration, such as `500ms`."),
    "refused": (bool, "Only requests that the gateway refused or could not complete."),
}
PAGE_PARAMETERS: Final = {
    "since": (str, "The earliest time, as a Unix timestamp."),
    "services": (str, "Only the services with these ids, separated by commas."),
    "start": (str, "The `Start` or `Head` of an earlier page, separated by commas."),
    "end": (str, "The `End` of an earlier page, separated by commas."),
    "reverse": (bool, "Return the newest entries first."),
    "limit": (int, f"The most entries to return, up to {MAX_PAGE_ENTRIES}."),
}

_MAX_VALUES: Final = 100
_MAX_VALUE_LENGTH: Final = 1024
_UNESCAPED: Final = string.punctuation.replace('"', "")
"""The punctuation that the log shows as it is."""
_STATUS: Final = re.compile(r"0|[1-9][0-9][0-9]|[1-5]xx")
_POSITION: Final = re.compile(r"[0-9]{1,18},[0-9]{1,18}")


def parse_log_filter(query: Arguments) -> GatewayLogFilter:
    """Parse the `FILTER_PARAMETERS`. Errors: InvalidArgument."""
    paths = tuple(_list_values(query, "path"))
    if any(not path.startswith("/") for path in paths):
        raise InvalidArgument("invalid path: it must start with a slash, as in /api")
    slower_than_ms = None
    if text := query.text("slower-than"):
        if (duration_ns := parse_duration_ns(text)) is None or duration_ns < 0:
            raise InvalidArgument(f'invalid duration "{sanitize_line(text)}": use 500ms or 2s')
        slower_than_ms = duration_ns / 1e6
    statuses = (text for texts in _list_values(query, "status") for text in texts.split(","))
    return GatewayLogFilter(
        hosts=frozenset(host.lower() for host in _list_values(query, "host")),
        paths=tuple(quote(path, _UNESCAPED, errors="replace") for path in paths),
        statuses=frozenset(status for text in statuses for status in _parse_status(text)),
        slower_than_ms=slower_than_ms,
        is_refused=query.boolean("refused"),
    )


def parse_page_request(query: Arguments) -> PageRequest:
    """Parse the range in the `PAGE_PARAMETERS`. Errors: InvalidArgument."""
    if not 0 <= (limit := query.integer("limit", MAX_PAGE_ENTRIES)) <= MAX_PAGE_ENTRIES:
        raise InvalidArgument(f"invalid limit {limit}: it must be from 0 to {MAX_PAGE_ENTRIES}")
    return PageRequest(
        start=_parse_position(query.text("start")),
        end=_parse_position(query.text("end")),
        is_reversed=query.boolean("reverse"),
        limit=limit,
    )


def _list_values(query: Arguments, name: str) -> list[str]:
    values = [value for value in query.texts(name) if value]
    if len(values) > _MAX_VALUES or sum(map(len, values)) > _MAX_VALUE_LENGTH:
        raise InvalidArgument(
            f"the filter {name} is too long: it may have {_MAX_VALUES} values, with "
            f"{_MAX_VALUE_LENGTH:,} characters in all"
        )
    return values


def _parse_status(text: str) -> range:
    if not _STATUS.fullmatch(status := text.strip().lower()):
        raise InvalidArgument(
            f'invalid status "{sanitize_line(text)}": use a code (502) or a class (5xx)'
        )
    return range(int(status.replace("x", "0")), int(status.replace("x", "9")) + 1)


def _parse_position(text: str) -> tuple[int, ...]:
    if text and not _POSITION.fullmatch(text):
        raise InvalidArgument(f'invalid position "{sanitize_line(text)}": take it from a page')
    return tuple(map(int, text.split(","))) if text else ()
