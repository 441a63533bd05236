"""A node keeps its request counts until the leader has confirmed them."""

from hypothesis import given
from hypothesis import strategies as st

from agent.stats.core.traffic import TrafficBuffer
from skep.api.types.monitoring.traffic import (
    MAX_REPORT_ROWS,
    MAX_REPORTS_PER_HEARTBEAT,
    TaskTraffic,
)
from skep.api.types.networking.gateway import RequestCount


def row(task_id, requests, service_id="web"):
    return TaskTraffic(service_id, task_id, RequestCount(requests))


def test_gateways_own_answers_count_only_for_the_service():
    buffer = TrafficBuffer("a", 0)
    buffer.add([row("t1", 3), row("", 2)], 4.5)

    (report,) = buffer.list_reports(5)

    assert (report.services, report.tasks) == ({"web": RequestCount(5)}, (row("t1", 3),))
    assert (report.window_s, report.age_s) == (4.5, 0.5)


def test_counts_by_task_wait_for_their_period_and_totals_do_not():
    buffer, sent = TrafficBuffer("a", 0), []
    buffer.task_period_s = 10
    for now_s in (5, 10, 15):
        buffer.add([row("t1", 1)], now_s)
        sent += buffer.list_reports(now_s)
        buffer.confirm()

    assert [report.services["web"].requests for report in sent] == [1, 1, 1]
    assert [report.tasks for report in sent] == [(row("t1", 1),), (), (row("t1", 2),)]


def test_rows_beyond_the_limit_follow_in_the_next_report():
    buffer = TrafficBuffer("a", 0)
    buffer.add([row(f"t{n}", 1, f"s{n}") for n in range(MAX_REPORT_ROWS + 1)], 5)

    buffer.list_reports(5)
    sizes = [(len(report.services), len(report.tasks)) for report in buffer.list_reports(10)]

    assert sizes == [(MAX_REPORT_ROWS, MAX_REPORT_ROWS), (1, 1)]


@given(st.lists(st.tuples(st.integers(0, 9), st.sampled_from(["ok", "lost", "unanswered"]))))
def test_each_request_arrives_once_whichever_heartbeats_fail(heartbeats):
    buffer, last_sequence, arrived = TrafficBuffer("a", 0), 0, 0
    for now_s, (requests, outcome) in enumerate([*heartbeats, (0, "ok"), (0, "ok")]):
        buffer.add([row("t1", requests)] if requests else [], now_s)
        reports = buffer.list_reports(now_s)
        assert 1 <= len(reports) <= MAX_REPORTS_PER_HEARTBEAT
        for report in reports if outcome != "lost" else ():
            if report.sequence > last_sequence:
                last_sequence = report.sequence
                arrived += report.services.get("web", RequestCount()).requests
        if outcome == "ok":
            buffer.confirm()

    assert arrived == sum(requests for requests, _ in heartbeats)
