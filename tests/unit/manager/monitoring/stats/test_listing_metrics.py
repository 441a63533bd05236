"""The usage metrics, as Prometheus' own parser reads them."""

from __future__ import annotations

import gzip

import pytest
from msgspec.structs import replace
from prometheus_client.parser import text_string_to_metric_families

from manager.monitoring.stats import routes as stats
from manager.raft.leadership import ApiRequest, ApiResponse
from manager.server.leader_proxy import serve_forwarded
from skep.api.access.principal import SYSTEM
from tests.unit.manager.monitoring.stats.harness import StatsHarness, requests, sample


async def scrape(harness: StatsHarness, encoding: bytes = b"identity") -> ApiResponse:
    headers = ((b"accept-encoding", encoding),)
    request = ApiRequest("GET", "/cluster/stats/metrics", b"", headers, b"", principal=SYSTEM)
    return await serve_forwarded(harness.app.app, request)


async def read_metric(harness: StatsHarness, name: str) -> list[tuple[dict[str, str], float]]:
    families = text_string_to_metric_families((await scrape(harness)).body.decode())
    return [
        (item.labels, item.value)
        for family in families
        for item in family.samples
        if item.name == name
    ]


async def test_task_counters_accumulate_samples(harness: StatsHarness) -> None:
    for cores in (0.5, 1):
        harness.clock.advance(5)
        harness.report("w1", task3=sample(cores))

    labels = {"service": "shop_db", "stack": "shop", "slot": "3", "node": "host-w1"}
    assert await read_metric(harness, "skep_task_cpu_seconds_total") == [
        ({**labels, "task_id": "task3"}, 7.5)
    ]


async def test_outdated_usage_is_omitted(harness: StatsHarness) -> None:
    harness.report("w1", sample(memory=1))
    harness.clock.advance(20)
    harness.report("w2", sample(memory=2))

    memory = await read_metric(harness, "skep_node_memory_working_set_bytes")
    available = await read_metric(harness, "skep_node_stats_available")

    assert memory == [({"node": "host-w2", "node_id": "w2"}, 2)]
    assert [value for _, value in available] == [0, 0, 1]


async def test_label_values_are_escaped(harness: StatsHarness) -> None:
    name = 'a"} 1\nb\\'
    await harness.cluster.change_node(
        "w1", lambda node: replace(node, description=replace(node.description, Hostname=name))
    )
    harness.report("w1")

    [(labels, _)] = await read_metric(harness, "skep_node_cpu_seconds_total")

    assert labels["node"] == name


async def test_metrics_too_large_for_a_follower_need_gzip(
    harness: StatsHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    plain = (await scrape(harness)).body
    monkeypatch.setattr(stats, "_MAX_FORWARDED_BYTES", len(plain) - 1)

    refused = await scrape(harness)

    assert refused.status == 400
    assert b"Accept-Encoding: gzip" in refused.body
    assert gzip.decompress((await scrape(harness, b"gzip")).body) == plain


async def test_requests_are_counted_by_service_revision_and_task(harness: StatsHarness) -> None:
    harness.report_requests(task1=requests(8, 2), task2=requests(5, bucket=12))

    by_class = await read_metric(harness, "skep_service_requests_total")
    by_task = await read_metric(harness, "skep_task_request_errors_total")
    buckets = await read_metric(harness, "skep_revision_request_duration_seconds_bucket")

    assert {x["class"]: n for x, n in by_class} == {"2xx": 13, "3xx": 0, "4xx": 0, "5xx": 2}
    assert {x["task_id"]: n for x, n in by_task} == {"task1": 2, "task2": 0}
    by_bound = {x["le"]: n for x, n in buckets if x["revision"] == "1"}
    assert [by_bound[le] for le in ("0.005", "0.01", "0.1", "0.25", "+Inf")] == [0, 10, 10, 15, 15]


async def test_large_service_has_no_requests_by_task(harness, monkeypatch) -> None:
    monkeypatch.setattr("manager.monitoring.stats.listing._MAX_TASKS_WITH_REQUESTS", 1)
    harness.report_requests(task1=requests(8))

    assert await read_metric(harness, "skep_task_requests_total") == []
    assert len(await read_metric(harness, "skep_service_requests_total")) == 4
