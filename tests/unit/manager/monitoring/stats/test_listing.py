"""The lists of statistics: values, reasons for missing data, filters, order and pages."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from skep.api.types.nodes import NO_ENGINE, EngineDescription, NodeState, NodeStatus
from skep.api.types.tasks import TaskState, TaskStatus
from tests.unit.manager.monitoring.stats.harness import StatsHarness, sample


def report_all(harness: StatsHarness) -> None:
    harness.report("w1", sample(3, 900), task1=sample(0.5, 100, 30), task3=sample(1, 50, 10))
    harness.report("w2", sample(1, 800), task2=sample(0.25, 300, 20))


async def change_task(harness: StatsHarness, task_id: str, **changes: Any) -> None:
    await harness.cluster.store.update(
        lambda tx: tx.tasks.update(replace(tx.tasks.require(task_id), **changes))
    )


async def test_service_sums_usage_reservations_and_limits(harness: StatsHarness) -> None:
    report_all(harness)

    web = (await harness.list_stats("services"))["web"]

    assert web["Usage"] == {
        "NanoCPUs": 750_000_000,
        "MemoryBytes": 400,
        "ReceiveBytesPerSecond": 50,
        "TransmitBytesPerSecond": 0,
    }
    assert web["Reservation"] == {"NanoCPUs": 500_000_000, "MemoryBytes": 16 << 20}
    assert web["Limit"] == {"NanoCPUs": 2_000_000_000, "MemoryBytes": 0}


async def test_both_sides_of_a_rollout_count_and_one_unlimited_task_lifts_the_limit(
    harness: StatsHarness,
) -> None:
    unlimited = harness.cluster.store.view().tasks.require("task3").spec
    await harness.create_task(harness.web_id, 4, slot=1, spec=unlimited)
    harness.report("w1", task1=sample(1), task4=sample(2))

    web = (await harness.list_stats("services"))["web"]

    assert (web["Usage"]["NanoCPUs"], web["Limit"]["NanoCPUs"]) == (3_000_000_000, 0)
    assert web["Reason"] == "no data for 1 of 3 tasks"


async def test_node_has_its_own_usage_and_its_tasks_reservations(harness: StatsHarness) -> None:
    report_all(harness)

    node = (await harness.list_stats("nodes"))["host-w1"]

    assert (node["Usage"]["MemoryBytes"], node["Tasks"]) == (900, 2)
    assert node["Reservation"]["NanoCPUs"] == 250_000_000


async def test_old_node_and_its_tasks_have_a_reason(harness: StatsHarness) -> None:
    harness.record("w2", None)

    node = (await harness.list_stats("nodes"))["host-w2"]
    tasks = await harness.list_stats("tasks")

    assert node["Usage"] is None
    assert node["Reason"] == tasks["web.2"]["Reason"]
    assert "upgrade" in node["Reason"]
    assert tasks["web.1"]["Reason"] == "no sample yet"


async def test_silent_down_and_engineless_nodes_have_reasons(harness: StatsHarness) -> None:
    report_all(harness)
    harness.record("m1", None)
    harness.clock.advance(40)
    down, engine = NodeStatus(State=NodeState.DOWN), EngineDescription(Plugins=[NO_ENGINE])
    await harness.cluster.change_node("w2", lambda node: replace(node, status=down))
    await harness.cluster.change_node(
        "m1", lambda node: replace(node, description=replace(node.description, Engine=engine))
    )

    reasons = [node["Reason"] for node in (await harness.list_stats("nodes")).values()]

    assert reasons == ["the node has no engine", "no sample for 40 s", "the node is down"]


async def test_stopping_task_counts_only_while_it_has_samples(harness: StatsHarness) -> None:
    report_all(harness)
    await change_task(harness, "task2", desired_state=TaskState.SHUTDOWN)
    assert "web.2" in await harness.list_stats("tasks")

    harness.clock.advance(20)

    assert "web.2" not in await harness.list_stats("tasks")


async def test_ended_task_is_listed_only_with_history(harness: StatsHarness) -> None:
    report_all(harness)
    await change_task(harness, "task2", status=TaskStatus(State=TaskState.FAILED))
    harness.clock.advance(10)

    ended = (await harness.list_stats("tasks", history=60))["web.2"]

    assert (ended["Usage"], ended["Reason"]) == (None, "the task has ended")
    assert ended["History"]["MemoryBytes"][-1] == 300
    assert "web.2" not in await harness.list_stats("tasks")
    assert "web.2" not in await harness.list_stats("tasks", history=5)


@pytest.mark.parametrize(
    ("query", "names"),
    [
        ({}, ["shop_db.3", "web.1", "web.2", "web.10"]),
        ({"sort": "cpu"}, ["shop_db.3", "web.1", "web.2", "web.10"]),
        ({"sort": "memory"}, ["web.2", "web.1", "shop_db.3", "web.10"]),
        ({"sort": "network", "offset": 1, "limit": 2}, ["web.2", "shop_db.3"]),
        ({"filters": {"service": ["web", "web"]}}, ["web.1", "web.2", "web.10"]),
        ({"filters": {"stack": ["shop"]}}, ["shop_db.3"]),
        ({"filters": {"node": ["host-w1"], "service": ["web"]}}, ["web.1", "web.10"]),
        ({"filters": {"name": ["web.2."]}}, ["web.2"]),
        ({"filters": {"id": ["task1", "task10", "gone"]}}, ["web.1", "web.10"]),
        ({"filters": {"id": ["task"], "node": ["w1"], "service": ["web"]}}, ["web.1", "web.10"]),
        ({"filters": {"label": ["other"]}}, []),
    ],
)
async def test_tasks_are_filtered_sorted_and_paged(
    harness: StatsHarness, query: dict[str, Any], names: list[str]
) -> None:
    report_all(harness)
    await harness.create_task(harness.web_id, 10)

    assert list(await harness.list_stats("tasks", **query)) == names


@pytest.mark.parametrize(
    ("target", "status", "text"),
    [
        ("nodes?sort=size", 400, "use name, cpu, memory, network"),
        ("nodes?history=86401", 400, "the last day"),
        ("nodes?limit=1001", 400, "offset"),
        ("nodes?limit=251&history=60", 400, "250 with history"),
        ("nodes?limit=101&history=3601", 400, "100 with more than an hour"),
        ("nodes?offset=-1", 400, "negative"),
        ('nodes?filters={"stack":["a"]}', 400, "invalid filter 'stack'"),
        ('tasks?filters={"service":["nope"]}', 404, "nope"),
        ('tasks?filters={"node":["nope"]}', 404, "nope"),
    ],
)
async def test_invalid_query_is_refused(
    harness: StatsHarness, target: str, status: int, text: str
) -> None:
    actual_status, message = await harness.expect_error("GET", f"/cluster/stats/{target}")

    assert actual_status == status
    assert text in message
