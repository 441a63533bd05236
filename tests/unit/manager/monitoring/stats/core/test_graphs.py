"""The history of nodes and services comes from closed steps, which outlive the leader's term."""

from msgspec.structs import replace

from manager.monitoring.history.close_steps import StepCloser
from manager.monitoring.history.core.fold import fold_steps, list_due_folds
from manager.monitoring.stats.core.graphs import Graphs
from manager.monitoring.stats.core.render import StatsView
from manager.reporting.history import COARSE_STEP_S, sum_counters
from manager.reporting.stats_store import StatsStore
from manager.reporting.traffic_series import build_count
from tests.unit.manager.monitoring.stats.harness import requests, sample


async def lead(harness, duration_s, cores=1.0):
    """Begin a term, and report 20 requests a second, a fifth of which fail, every 4 seconds."""
    clock, history = harness.clock, harness.stats.history
    harness.stats = StatsStore(clock.now_s(), lambda: 5, history)
    closer = StepCloser(clock, harness.stats)
    for _ in range(duration_s // 4):
        clock.advance(4)
        harness.report("w1", sample(cores))
        harness.report_requests(window_s=4, task1=requests(64, 16))
        await closer.close_due_steps()
        for steps in list_due_folds(history, clock.now_s()):
            history.add(fold_steps(steps), clock.now_s())


async def test_steady_load_has_a_flat_graph_with_a_gap_between_leaders(harness):
    await lead(harness, 80)
    harness.clock.advance(30)
    await lead(harness, 60)

    history = (await harness.list_stats("services", history=170))["web"]["TrafficHistory"]

    assert history["RequestsPerSecond"] == [20, 20, 20, None, 20, 20, None]
    assert history["ErrorsPerSecond"] == [4, 4, 4, None, 4, 4, None]
    assert history["LatencyP50Ms"][:4] == [8.5, 8.5, 8.5, None]


async def test_day_has_coarse_steps_of_all_leaders(harness):
    await lead(harness, 412, cores=1)
    harness.clock.advance(23 * 3600 - 12)
    await lead(harness, 100, cores=2)

    page = await harness.app.get("/cluster/stats/nodes?history=86400")

    history = page["Items"][1]["History"]
    assert (history["StepSeconds"], len(history["NanoCPUs"])) == (300, 289)
    assert [value / 1e9 for value in history["NanoCPUs"] if value] == [1, 1, 2]
    assert page["CollectedSince"] == "2023-11-14T22:13:20Z"
    day = harness.stats.history.list_steps(COARSE_STEP_S)
    assert [(s.covered_s, build_count(sum_counters([s], harness.web_id))) for s in day] == [
        (100, requests(1600, 400)),
        (300, requests(4800, 1200)),
    ]


async def test_idle_service_has_a_rate_of_zero_once_it_exists(harness):
    await lead(harness, 140)
    cluster, clock = harness.cluster.store.view(), harness.clock
    web = cluster.services.require(harness.web_id)
    idle = replace(web, id="idle", meta=replace(web.meta, created_ns=clock.now_ns() - 60 * 10**9))

    graphs = Graphs(StatsView(harness.stats, cluster, clock.now_s(), clock.now_ns()), 140)

    assert graphs.render_traffic(idle).RequestsPerSecond == [None, None, None, 0, 0, None]


async def test_steps_follow_a_wall_clock_that_is_set(harness):
    clock = harness.clock
    harness.stats = StatsStore(clock.now_s(), lambda: 5, epoch_s=-3000)  # it was set ahead since
    clock.advance(5)
    harness.report("w1", sample(1))
    clock.advance(30)
    await StepCloser(clock, harness.stats).close_due_steps()
    harness.report("w1", sample(2))

    history = (await harness.list_stats("nodes", history=30))["host-w1"]["History"]

    assert [step.start_s for step in harness.stats.history] == [1_699_999_980]
    assert history["NanoCPUs"] == [10**9, 2 * 10**9]
