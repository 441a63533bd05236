"""Search the audit files of this node, and parse search queries from request parameters."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Final
from urllib.parse import urlencode

import msgspec

from skep.api.audit.core.query import FILTER_FIELDS, AuditQuery, merge_pages
from skep.api.audit.core.record import format_time
from skep.api.audit.files import Series, iter_lines_backwards
from skep.api.errors import InvalidArgument
from skep.api.http.query import Arguments
from skep.api.types.auth.audit import MAX_RECORDS, AuditPage, AuditRecord
from skep.process.times import SECOND_NS, from_api_time

_DEFAULT_LIMIT: Final = 100
_MAX_SERIES_BYTES: Final = 512 << 10  # results from four series must fit in one gRPC message
_MAX_TIME_NS: Final = 253_402_300_799 * SECOND_NS  # the end of the year 9999
_DECODER: Final = msgspec.json.Decoder(AuditRecord)
# One search at a time, since decoding competes with the event loop for the GIL.
_THREAD: Final = ThreadPoolExecutor(1, thread_name_prefix="audit-search")


def parse_query(arguments: Arguments) -> AuditQuery:
    """Parse a search query from request parameters. Errors: InvalidArgument."""
    limit = arguments.integer("limit", _DEFAULT_LIMIT)
    if not 0 < limit <= MAX_RECORDS:
        raise InvalidArgument(f"invalid value for limit: expected 1 to {MAX_RECORDS}")
    since, until = (
        "" if time_ns is None else format_time(min(time_ns, _MAX_TIME_NS))
        for time_ns in map(arguments.timestamp_ns, ("since", "until"))
    )
    filters = {
        name: frozenset(arguments.texts(name)) for name in FILTER_FIELDS if name in arguments
    }
    pairs = (text.partition("=") for text in arguments.texts("scope-id"))
    scope_ids = {stack: scope_id for stack, _, scope_id in pairs}
    return AuditQuery(limit=limit, filters=filters, scope_ids=scope_ids, since=since, until=until)


def encode_query(query: AuditQuery) -> bytes:
    """Encode a search query as a query string; the inverse of `parse_query`."""
    times = {
        name: "{}.{:09}".format(*divmod(from_api_time(time), SECOND_NS))
        for name, time in (("since", query.since), ("until", query.until))
        if time
    }
    scope_ids = [f"{stack}={scope_id}" for stack, scope_id in query.scope_ids.items()]
    parameters = {"limit": query.limit, **times, **query.filters, "scope-id": scope_ids}
    return urlencode(parameters, doseq=True).encode()


async def search_files(series: Sequence[Series], query: AuditQuery) -> AuditPage:
    """Return the newest matching records. Files that cannot be read cause warnings."""
    return await asyncio.get_running_loop().run_in_executor(
        _THREAD, lambda: merge_pages([_search(files, query) for files in series], query.limit)
    )


def _search(series: Series, query: AuditQuery) -> AuditPage:
    records: list[AuditRecord] = []
    warnings: dict[str, None] = {}
    size_bytes, has_more = 0, False
    try:
        for number, line in _iter_lines(series, query):
            if (record := _decode(line)) is None:
                warnings[f"{series.get_path(number)} has damaged lines"] = None
            elif query.matches(record):
                if has_more := len(records) == query.limit or size_bytes > _MAX_SERIES_BYTES:
                    break
                records.append(record)
                size_bytes += len(line)
    except OSError as error:
        warnings[f"cannot read {error.filename or series.directory}: {error.strerror}"] = None
    return AuditPage(Records=records, HasMore=has_more, Warnings=list(warnings))


def _iter_lines(series: Series, query: AuditQuery) -> Iterator[tuple[int, bytes]]:
    """Yield the lines, newest first, of the files that overlap the query's time range."""
    for number in reversed(series.list_numbers()):
        with suppress(FileNotFoundError), series.get_path(number).open("rb") as file:
            first = _decode(file.readline())
            if first is None or not query.until or first.Time < query.until:
                yield from ((number, line) for line in iter_lines_backwards(file))
            if first is not None and first.Time < query.since:
                return


def _decode(line: bytes) -> AuditRecord | None:
    try:
        return _DECODER.decode(line)
    except (msgspec.MsgspecError, UnicodeError):
        return None
