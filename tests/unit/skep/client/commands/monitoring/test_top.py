"""`skep top`: its requests, tables, graphs and warnings."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from skep.api.errors import InvalidArgument, NotFound, SkepError, Unavailable
from skep.api.types.monitoring.cluster_stats import (
    ResourceAmount,
    ResourceUsage,
    ServiceStats,
    StatsPage,
)
from skep.client.commands.monitoring import top
from skep.client.commands.monitoring.top_format import format_bytes, format_stats
from skep.client.main import main
from skep.client.output.graphs import draw_graph
from tests.unit.skep.client.commands.monitoring.samples import TRAFFIC

WEB = ServiceStats(
    ID="s1",
    Name="web",
    Usage=ResourceUsage(
        NanoCPUs=250_000_000,
        MemoryBytes=3 << 19,
        ReceiveBytesPerSecond=2048,
        TransmitBytesPerSecond=0,
    ),
    Reason="",
    Reservation=ResourceAmount(100_000_000),
    Limit=ResourceAmount(500_000_000),
    Stack="",
    Tasks=2,
    SampledTasks=2,
)
PAGE = StatsPage(Items=[WEB], Total=1, CollectedSince="2025-01-01T00:00:00Z")


class FakeApi:
    """Answers requests with the prepared responses, in order, and records the queries."""

    def __init__(self) -> None:
        self.responses: list[StatsPage[ServiceStats] | SkepError] = []
        self.queries: list[dict[str, Any]] = []

    def get(self, _path: str, _type: Any, query: dict[str, Any]) -> StatsPage[ServiceStats]:
        self.queries.append(query)
        if isinstance(response := self.responses.pop(0), SkepError):
            raise response
        return response


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> FakeApi:
    api = FakeApi()
    monkeypatch.setattr(top, "connect", lambda _args: api)
    monkeypatch.setattr(top, "_WATCH_INTERVAL_S", 0)
    return api


def test_row_has_usage_beside_reservation_and_limit() -> None:
    _, row = format_stats("services", [WEB], has_history=False)

    assert " ".join(row.split()) == "web 2 0.250 (50%) 0.100 0.500 1.5MiB - - 2KiB/s 0B/s"


def test_row_without_data_has_the_reason() -> None:
    heading, row = format_stats(
        "services", [replace(WEB, Usage=None, Reason="why")], has_history=False
    )

    assert heading.endswith("NOTE")
    assert " ".join(row.split()) == "web 2 - 0.100 0.500 - - - - - why"


@pytest.mark.parametrize(
    ("count", "text"), [(0, "0B"), (1023, "1023B"), ((1 << 20) - 1, "1MiB"), (5 << 40, "5TiB")]
)
def test_sizes_have_binary_units(count: int, text: str) -> None:
    assert format_bytes(count) == text


def test_graph_scales_to_its_peak_and_leaves_gaps_blank() -> None:
    assert draw_graph([0, None, 30, 70], min_scale=1) == "▁ ▄█"


def test_graph_of_an_hour_keeps_a_short_peak() -> None:
    assert draw_graph([0] * 60 + [9] + [0] * 60, min_scale=1) == "▁" * 8 + "█" + "▁" * 7


def test_graph_of_noise_stays_flat() -> None:
    assert draw_graph([1, 3, 2], min_scale=100) == "▁▁▁"


def test_server_filters_and_sorts(api: FakeApi) -> None:
    api.responses = [PAGE]

    main(["top", "services", "web", "-f", "label=a=b", "--sort", "memory", "--since", "5m", "-q"])

    filters = {"service": ["web"], "label": ["a=b"]}
    assert api.queries == [
        {"filters": filters, "sort": "memory", "history": 300, "limit": 0, "offset": 0}
    ]


def test_omitted_rows_are_named_in_a_warning(
    api: FakeApi, capsys: pytest.CaptureFixture[str]
) -> None:
    api.responses = [replace(PAGE, Total=3)]

    assert main(["top", "-q"]) == 0
    assert capsys.readouterr() == (
        "s1\n",
        "Warning: 2 more services are not shown: use --offset 1\n",
    )


def test_watch_for_scripts_warns_once_of_omitted_rows(
    api: FakeApi, capsys: pytest.CaptureFixture[str]
) -> None:
    api.responses = [replace(PAGE, Total=3), replace(PAGE, Total=3), NotFound("gone")]

    main(["top", "--watch", "-q"])

    assert capsys.readouterr().err.count("2 more services are not shown") == 1


def test_watch_outlasts_an_election_and_ends_with_the_service(
    api: FakeApi, capsys: pytest.CaptureFixture[str]
) -> None:
    api.responses = [PAGE, Unavailable("no leader"), PAGE, NotFound("service web not found")]

    assert main(["top", "services", "web", "--watch", "-q"]) == 1
    output, errors = capsys.readouterr()
    assert output == "s1\ns1\n"
    assert errors == "skep top: no leader; trying again\nskep top: service web not found\n"


@pytest.mark.parametrize(
    "words",
    [
        ["nodes", "web"],
        ["--since", "25h"],
        ["tasks", "--since", "2h"],
        ["-f", "x"],
        ["web"],
        ["tasks", "-n", "-1"],
        ["--offset", "-1"],
    ],
)
def test_invalid_command_line_is_a_usage_error(api: FakeApi, words: list[str]) -> None:
    assert main(["top", *words]) == 2
    assert api.queries == []


@pytest.mark.parametrize(("is_old_level", "ending"), [(True, "NET OUT"), (False, "ERRORS P95")])
def test_columns_of_traffic_wait_for_the_level(api, monkeypatch, capsys, is_old_level, ending):
    monkeypatch.setattr(top, "is_change_disabled", lambda _api, _change: is_old_level)
    api.responses = [replace(PAGE, Items=[replace(WEB, Traffic=TRAFFIC)])]

    main(["top", "services"])

    assert " ".join(capsys.readouterr().out.splitlines()[0].split()).endswith(ending)


def test_traffic_lists_http_services_by_requests(api, capsys):
    api.responses = [replace(PAGE, Items=[replace(WEB, Traffic=TRAFFIC)])]

    main(["top", "traffic", "-q"])

    query = api.queries[0]
    assert (query["filters"], query["sort"]) == ({"label": ["skep.http.port"]}, "requests")
    assert capsys.readouterr().out == "s1\n"


@pytest.mark.parametrize(
    ("response", "advice"),
    [
        (PAGE, "add the label skep.http.port"),
        (InvalidArgument("cannot sort by 'requests': use name"), "upgrade the managers"),
    ],
)
def test_traffic_explains_why_there_is_none(api, capsys, response, advice):
    api.responses = [response]

    assert main(["top", "traffic", "web"]) == 1
    assert advice in capsys.readouterr().err
