"""The traffic of the last minute in the statistics of services and tasks."""

from tests.unit.manager.monitoring.stats.harness import requests


async def test_http_service_has_its_requests_of_the_last_minute(harness):
    for _ in range(40):
        harness.clock.advance(5)
        harness.report_requests(task1=requests(40, 20), task2=requests(40))
    harness.clock.advance(4.9)

    services = await harness.list_stats("services")

    traffic = services["web"]["Traffic"]
    assert round(traffic["RequestsPerSecond"]) == 20
    assert traffic["Requests"] == 5 * traffic["Errors"] == traffic["Status2xx"] * 1.25
    assert (traffic["LatencyP50Ms"], services["web"]["TrafficReason"]) == (8.5, "")
    assert services["web"]["TrafficByRevision"] == [
        {"Revision": 1, "Traffic": traffic, "Release": None}
    ]
    assert services["shop_db"]["Traffic"] is None


async def test_tasks_are_sorted_by_their_traffic(harness):
    harness.report_requests(task1=requests(9), task2=requests(1, 1, bucket=9))

    first = {
        key: [*await harness.list_stats("tasks", sort=key)]
        for key in ("requests", "errors", "latency")
    }

    assert first == {
        "requests": ["web.1", "web.2", "shop_db.3"],
        "errors": ["web.2", "web.1", "shop_db.3"],
        "latency": ["web.2", "web.1", "shop_db.3"],
    }


async def test_reason_counts_the_connected_nodes_that_report_no_requests(harness):
    async def get_reason():
        return (await harness.list_stats("services"))["web"]["TrafficReason"]

    assert await get_reason() == "no report yet"
    harness.report_requests("w1")
    harness.stats.record_traffic(harness.cluster.store.view(), "w2", [], harness.clock.now_s())
    assert await get_reason() == "without the requests of 1 node older than 0.4.0"
    harness.clock.advance(20)
    assert await get_reason() == ""
