"""The tables of `skep top traffic`."""

import pytest
from msgspec.structs import replace

from skep.api.types.monitoring.cluster_stats import ResourceAmount, ServiceStats
from skep.api.types.monitoring.traffic import RevisionTraffic, TrafficHistory
from skep.client.commands.monitoring.top_traffic import (
    format_breakdown,
    format_summary,
    format_traffic,
)
from tests.unit.skep.client.commands.monitoring.samples import TRAFFIC

WEB = ServiceStats(
    ID="s1",
    Name="web",
    Usage=None,
    Reason="",
    Reservation=ResourceAmount(),
    Limit=ResourceAmount(),
    Stack="",
    Tasks=2,
    SampledTasks=2,
    Traffic=TRAFFIC,
)


def squeeze(lines):
    return [" ".join(line.split()) for line in lines]


def test_row_has_rate_errors_latency_statuses_and_note():
    assert squeeze(format_traffic([replace(WEB, TrafficReason="why")], has_history=False)) == [
        "SERVICE REQ/S ERRORS P50 P95 P99 2XX 3XX 4XX 5XX ABANDONED NOTE",
        "web 20 20% 2.5ms 49ms 1.2s 950 0 10 240 0 why",
    ]


@pytest.mark.parametrize(
    ("requests", "errors", "text"), [(0, 0, "-"), (9, 0, "0%"), (10**6, 1, "<0.1%"), (3, 3, "100%")]
)
def test_single_error_is_not_rounded_away(requests, errors, text):
    assert format_summary(replace(TRAFFIC, Requests=requests, Errors=errors))[1] == text


def test_history_has_graphs_and_peaks():
    history = TrafficHistory(
        Start="",
        StepSeconds=30,
        RequestsPerSecond=[0, 70],
        ErrorsPerSecond=[0, 0],
        LatencyP50Ms=[None, 1],
        LatencyP95Ms=[None, 200],
    )

    _, row = squeeze(format_traffic([replace(WEB, TrafficHistory=history)], has_history=True))

    assert row == "web 20 ▁█ 70 4 ▁▁ 4 49ms █ 200ms"


def test_breakdown_has_a_row_for_each_revision():
    service = replace(WEB, TrafficByRevision=[RevisionTraffic(Revision=7, Traffic=TRAFFIC)])

    assert [line[:10] for line in squeeze(format_breakdown(service, []))] == [
        *("", "REVISION R", "7 20 20% 2")
    ]
