"""Pages of the access log."""

import pytest

from engine.gateway.access_log.core.records import LogRecord
from engine.gateway.access_log.reader import read_page
from engine.gateway.access_log.writer import AccessLogWriter
from skep.api.gateway_logs import GatewayLogFilter, PageRequest
from tests.unit.engine.gateway.access_log.harness import EVERYTHING, read_all


@pytest.mark.parametrize("limit", [1, 7, 500])
@pytest.mark.parametrize("is_reversed", [False, True])
def test_pages_have_each_request_once_in_order_despite_torn_lines(tmp_path, limit, is_reversed):
    for first in (0, 100, 200):
        records = [LogRecord(n, status=200 if n % 3 else 500, size_bytes=n) for n in range(300)]
        AccessLogWriter(tmp_path, 48 << 10).append(records[first : first + 100])
        with max(tmp_path.iterdir()).open("ab") as segment:
            segment.write(b'\0\0\n[1,"torn')

    entries = read_all(tmp_path, is_reversed=is_reversed, limit=limit)

    assert [entry.Bytes for entry in entries] == sorted(range(300), reverse=is_reversed)


@pytest.mark.parametrize("is_reversed", [False, True])
def test_no_match_is_skipped_where_a_page_reaches_its_limit_of_records(tmp_path, is_reversed):
    statuses = {0: 404, 19_999: 404, 20_000: 404, 20_001: 404, 40_000: 404}
    records = [LogRecord(n, status=statuses.get(n, 200)) for n in range(40_001)]
    AccessLogWriter(tmp_path, 16 << 20).append(records)

    wanted = GatewayLogFilter(statuses=frozenset({404}))

    assert len(read_all(tmp_path, wanted, is_reversed=is_reversed)) == 5


def test_follower_gets_only_new_requests_and_learns_of_deleted_ones(tmp_path):
    writer = AccessLogWriter(tmp_path / "log", 16 << 10)
    position = read_page(tmp_path / "log", PageRequest(), EVERYTHING).Head

    results = []
    for count in (2, 0, 1, 1000):
        writer.append([LogRecord(1)] * count)
        page = read_page(tmp_path / "log", PageRequest(start=tuple(position)), EVERYTHING)
        results.append((min(len(page.Entries), 10), page.HasGap))
        position = page.Start

    assert results == [(2, False), (0, False), (1, False), (10, True)]


@pytest.mark.parametrize(
    ("conditions", "expected"),
    [
        ({"service_ids": frozenset()}, ""),
        ({"service_ids": frozenset({"web"})}, "/api/slow /socket"),
        ({"hosts": frozenset({"b.test"})}, "/x"),
        ({"paths": ("/api", "/x")}, "/api/slow /x"),
        ({"slower_than_ms": 300}, "/api/slow"),
        ({"is_refused": True}, "/x"),
        ({"since_ns": 2000}, "/socket /x"),
        ({"is_refused": True, "statuses": frozenset({200})}, ""),
    ],
)
def test_filters(tmp_path, conditions, expected):
    AccessLogWriter(tmp_path, 1 << 20).append(
        [
            LogRecord(1, "web", path="/api/slow", status=200, duration_ms=301),
            LogRecord(2, "web", path="/socket", status=101, duration_ms=9000),
            LogRecord(3, host="b.test", path="/x", status=404, is_refused=True),
        ]
    )

    entries = read_all(tmp_path, GatewayLogFilter(**conditions))

    assert [entry.Path for entry in entries] == expected.split()
