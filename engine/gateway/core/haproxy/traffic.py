"""Turn HAProxy's cumulative counters into each task's requests since the previous reading.

`counting.py` describes the tables. A worker's counters start at zero and only grow. A row is
deleted only when no request can reach it any more, so no request is lost or counted twice.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping
from typing import Final

from engine.gateway.core.haproxy.backends import parse_task_id
from engine.gateway.core.haproxy.counts import TableRow, classify_status
from engine.gateway.core.reasons import PLANNED_REASONS
from skep.api.types.monitoring.traffic import TaskTraffic
from skep.api.types.networking.gateway import RequestCount, StatusClass

_REQUEST_TABLES: Final = ("started", "requests")
_COUNTER_RANGE: Final = 2**32
# The field's order differs between versions of HAProxy, and with the counters that a table stores.
_ROW: Final = re.compile(
    r" key=(\S+)(?=.* conn_cnt=(\d+))(?=.* gpc0=(\d+))(?:.* conn_cur=(\d+))?", re.ASCII
)
_UNANSWERED: Final = re.compile(r"^(\d+) (\d+)/([^/]*)/([^/]*)/([^/\s]+)", re.MULTILINE)


def build_show_commands(changed_since_s: int) -> dict[str, str]:
    """Return the command that reads each table, without the rows that are long unchanged."""
    commands = {table: f"show table {table}" for table in (*_REQUEST_TABLES, "answers")}
    return commands | {"traffic": f"show table traffic data.gpt0 ge {changed_since_s}"}


def build_add_command(row: TableRow, shown: str, errors: int, now_s: int) -> str:
    """Return the command that adds errors to a row; `shown` is the row from `show table`."""
    total = (errors + sum(int(gpc0) for _, _, gpc0, _ in _ROW.findall(shown))) % _COUNTER_RANGE
    changed_at = f" data.gpt0 {now_s}" if row.table == "traffic" else ""
    return f"set table {row.table} key {row.key} data.gpc0 {total}{changed_at}"


class TrafficMeter:
    """The last values of a worker's counters, and the requests that are not yet reported."""

    def __init__(self) -> None:
        self._rows: dict[TableRow, tuple[int, int]] = {}
        self._counts: defaultdict[tuple[str, str], RequestCount] = defaultdict(RequestCount)

    def reset(self) -> None:
        """Forget the counters, because a new worker has started."""
        self._rows.clear()

    def add_tables(self, tables: Mapping[str, str]) -> Counter[str]:
        """Add the growth of the tables; return the number of newly dropped requests by service.

        A request is dropped if its task closes the connection, and the client's is a kept one.
        """
        dropped: Counter[str] = Counter()
        for table, response in tables.items():
            for key, total, gpc0, active in _ROW.findall(response):
                row = TableRow(table, key)
                if table in _REQUEST_TABLES:
                    dropped[key.partition("/")[0]] += self._add_request_row(
                        row, int(total) - int(gpc0) - int(active), int(active)
                    )
                else:
                    self._add_response_row(row, int(total), int(gpc0))
        for service_id, count in (dropped := +dropped).items():
            statuses = _place(count, StatusClass.SERVER_ERROR)
            self._counts[service_id, ""] += RequestCount(count, count, statuses=statuses)
        return dropped

    def add_unanswered(self, response: str) -> None:
        """Add the requests in the response to `TAKE_UNANSWERED`."""
        for number, status, server, reason, service_id in _UNANSWERED.findall(response):
            count = int(number)
            if status == "0":
                self._counts[service_id, ""] += RequestCount(abandoned=count)
                continue
            kind = classify_status(int(status))
            is_error = kind is StatusClass.SERVER_ERROR and reason not in PLANNED_REASONS
            self._counts[service_id, parse_task_id(server) if ":" in server else ""] += (
                RequestCount(count, count * is_error, statuses=_place(count, kind))
            )

    def take(self) -> tuple[TaskTraffic, ...]:
        """Return the requests since the previous call."""
        counts, self._counts = self._counts, defaultdict(RequestCount)
        return tuple(TaskTraffic(*key, count) for key, count in sorted(counts.items()))

    def iter_stale_rows(
        self, service_ids: Container[str], servers: Container[str]
    ) -> Iterator[TableRow]:
        """Yield the rows of services without a route or a request, and of unused servers."""
        for row, (_, active) in self._rows.items():
            if row.table == "traffic" and row.key.partition("/")[0] not in servers:
                yield row
            if row.table == "started" and row.key not in service_ids and not active:
                yield row

    def forget(self, rows: Iterable[TableRow]) -> None:
        """Record that HAProxy has deleted these rows."""
        for row in rows:
            self._rows.pop(row, None)

    def _add_request_row(self, row: TableRow, dropped: int, active: int) -> int:
        # A request is logged before it ends, so `dropped` can be too low for a moment.
        known, _ = self._rows.get(row, (0, 0))
        growth = _measure_growth(known, dropped)
        self._rows[row] = known + growth, active
        return growth

    def _add_response_row(self, row: TableRow, responses: int, errors: int) -> None:
        old_responses, old_errors = self._rows.get(row, (0, 0))
        self._rows[row] = responses, errors
        count = _measure_growth(old_responses, responses)
        failed = _measure_growth(old_errors, errors)
        parts = row.key.split("/")
        # A newer worker is no task, and the keys of older releases name no server.
        is_task = ":" in parts[0]
        if (count or failed) and is_task:
            bucket, _, status = parts[1].partition("-")
            kind = classify_status(int(status))
            self._counts[parts[2], parse_task_id(parts[0])] += RequestCount(
                count,
                count if kind is StatusClass.SERVER_ERROR else failed,
                _place(count, int(bucket)),
                statuses=_place(count, kind),
            )


def _measure_growth(old: int, new: int) -> int:
    """Return the increase of a 32-bit counter that may have wrapped around; 0 for a decrease."""
    growth = (new - old) % _COUNTER_RANGE
    return growth if growth < _COUNTER_RANGE // 2 else 0


def _place(count: int, index: int) -> tuple[int, ...]:
    return (*(0,) * index, count)
