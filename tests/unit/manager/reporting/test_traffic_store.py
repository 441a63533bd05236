"""The leader validates the gateways' reports, and sums them by service, revision and task."""

import math

import pytest
from msgspec.structs import replace

from manager.reporting.traffic_store import MAX_TASK_ROWS_PER_S, STEP_S
from skep.api.types.monitoring.traffic import MAX_REPORT_ROWS, TaskTraffic, TrafficReport
from skep.api.types.networking.gateway import RequestCount
from tests.unit.manager.monitoring.stats.harness import requests


def record(harness, node_id="w1", **fields):
    view, now_s = harness.cluster.store.view(), harness.clock.now_s()
    harness.stats.traffic.record(view, node_id, TrafficReport(**fields), now_s)


async def test_requests_of_all_gateways_are_summed(harness):
    traffic, start_s = harness.stats.traffic, harness.clock.now_s() // STEP_S * STEP_S
    harness.report_requests("w1", task1=requests(8, 2), task2=requests(1))
    harness.clock.advance(STEP_S)
    harness.report_requests("w2", task1=requests(4))

    assert traffic.sum_service(harness.web_id, start_s) == requests(13, 2)
    assert traffic.sum_service(harness.web_id, start_s + STEP_S) == requests(4)
    assert traffic.sum_service(harness.web_id, start_s + 2 * STEP_S) == RequestCount()
    assert traffic.sum_revisions(harness.web_id, start_s) == {1: requests(13, 2)}
    assert traffic.sum_task("task1", start_s) == requests(12, 2)


async def test_tasks_count_for_their_revision_also_after_scaling(harness):
    async def update(change):
        service = await harness.app.get(f"/services/{harness.web_id}")
        change(service["Spec"])
        target = f"/services/{harness.web_id}/update?version={service['Version']['Index']}"
        await harness.app.request("POST", target, service["Spec"])

    await update(lambda spec: spec["TaskTemplate"].update(ForceUpdate=1))
    await update(lambda spec: spec["Mode"]["Replicated"].update(Replicas=4))
    await harness.create_task(harness.web_id, 4)

    harness.report_requests(task1=requests(1), task4=requests(0, 2))

    assert harness.stats.traffic.sum_revisions(harness.web_id, 0) == {
        1: requests(1),
        2: requests(0, 2),
    }


async def test_repeated_report_counts_once_and_a_restarted_agent_counts_again(harness):
    for instance, sequence in [("a", 7), ("a", 7), ("a", 6), ("b", 1)]:
        record(
            harness, services={harness.web_id: requests(1)}, instance=instance, sequence=sequence
        )

    assert harness.stats.traffic.get_service_total(harness.web_id) == requests(2)


async def test_task_counts_only_for_its_own_service(harness):
    rows = [TaskTraffic(harness.web_id, id_, requests(0, 9)) for id_ in ("task3", "gone")]

    record(harness, services={"unknown": requests(1)}, tasks=tuple(rows))

    traffic = harness.stats.traffic
    assert (traffic.list_task_ids(), traffic.list_timely_totals()) == ([], [])
    assert traffic.get_revision_totals(harness.web_id) == {}


async def test_late_report_adds_to_the_totals_but_is_not_recent(harness):
    harness.report_requests(task1=requests(1))
    harness.report_requests(window_s=600, task1=requests(0, 50))

    traffic = harness.stats.traffic
    assert traffic.sum_service(harness.web_id, 0) == traffic.sum_task("task1", 0) == requests(1)
    assert traffic.get_service_total(harness.web_id) == requests(1, 50)


@pytest.mark.parametrize(
    "fields",
    [
        {"window_s": math.nan},
        {"age_s": -1},
        {"instance": "x" * 5000},
        {"tasks": (TaskTraffic("", "", RequestCount()),) * (MAX_REPORT_ROWS + 1)},
        {"tasks": (TaskTraffic("", "", RequestCount(-1)),)},
        {"tasks": (TaskTraffic("", "", RequestCount(2**32)),)},
        {"tasks": (TaskTraffic("", "", RequestCount(latencies=(1,) * 28)),)},
        {"tasks": (TaskTraffic("", "", RequestCount(statuses=(1,) * 7)),)},
    ],
)
async def test_nothing_of_a_malformed_report_is_added(harness, fields):
    with pytest.raises(ValueError, match=r"report|count"):
        record(harness, services={harness.web_id: requests(1)}, **fields)

    assert harness.stats.traffic.get_service_total(harness.web_id) == RequestCount()


async def test_errors_never_exceed_requests(harness):
    record(harness, services={harness.web_id: replace(requests(1), errors=5)})

    assert harness.stats.traffic.get_service_total(harness.web_id).errors == 1


async def test_period_of_counts_by_task_grows_with_the_rows_of_all_nodes(harness):
    rows = (TaskTraffic(harness.web_id, "task1", requests(1)),) * 500
    for node_id, sequence in [("w1", 1), ("w2", 1), ("w2", 2)]:
        record(harness, node_id, tasks=rows, sequence=sequence)

    assert harness.stats.traffic.task_period_s == 1000 / MAX_TASK_ROWS_PER_S


async def test_removed_objects_are_forgotten(harness):
    harness.report_requests("w2", task1=requests(1), task2=requests(1))
    store, traffic = harness.cluster.store, harness.stats.traffic
    await store.update(lambda tx: tx.tasks.remove("task2"))
    await store.update(lambda tx: tx.nodes.remove("w2"))
    await store.update(lambda tx: tx.services.remove(harness.web_id))

    await harness.loop.prune()

    assert (traffic.list_task_ids(), traffic.list_timely_totals()) == (["task1"], [])
    assert (traffic.task_period_s, traffic.get_revision_totals(harness.web_id)) == (0, {})
