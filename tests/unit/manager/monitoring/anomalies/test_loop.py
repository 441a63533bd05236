"""The loop turns gateways' reports into verdicts, and says where the errors occur."""

import asyncio

import pytest
from msgspec.structs import replace

from manager.monitoring.anomalies.loop import AnomalyLoop
from manager.reporting.history import FINE_STEP_S, HistoryStep, pack_traffic
from manager.reporting.traffic_store import TrafficStore
from manager.reporting.traffic_verdicts import ERROR_RATE, TrafficVerdicts
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.objects.volume_operation import VolumeOperation
from skep.api.types.monitoring.traffic import TaskTraffic, TrafficReport
from skep.api.types.networking.gateway import RequestCount
from skep.api.types.tasks import TaskSpec, TaskState, TaskStatus
from skep.process.times import SECOND_NS
from tests.fakes.clock import FakeClock
from tests.fakes.small_cluster import NOW_NS, small_cluster, worker_node
from tests.unit.manager.monitoring.anomalies.core.samples import count

TASKS = [
    Task(
        id=f"t{slot}",
        service_id="web",
        service_name="web",
        slot=slot,
        node_id=f"w{slot % 2}",
        status=TaskStatus(State=TaskState.RUNNING),
        running_ns=1,
    )
    for slot in (1, 2, 3, 4)
]


class Leader:
    """The loop, with its input and output."""

    def __init__(self, cluster):
        self.cluster, self.clock, self.verdicts = cluster, FakeClock(), TrafficVerdicts()
        epoch_s = self.clock.now_ns() / SECOND_NS - self.clock.now_s()
        self.traffic, self.sequence = TrafficStore(self.clock.now_s(), epoch_s=epoch_s), 0
        self.loop = AnomalyLoop(cluster.store, self.clock, self.traffic, self.verdicts)

    async def serve(self, duration_s, age_s=0, **counts):
        """Report 25 requests for each task every five seconds, unless `counts` has the task."""
        rows = tuple(TaskTraffic("web", t.id, counts.get(t.id, count(25))) for t in TASKS)
        services = {"web": sum((row.count for row in rows), RequestCount())}
        for _ in range(duration_s // 5):
            self.clock.advance(5)
            self.cluster.now_ns, self.sequence = self.clock.now_ns(), self.sequence + 1
            report = TrafficReport(
                services=services, tasks=rows, window_s=5, age_s=age_s, sequence=self.sequence
            )
            self.traffic.record(self.cluster.store.view(), "w0", report, self.clock.now_s())
            await self.loop.judge_services()
        return self.verdicts.problems.get("web", ())


@pytest.fixture
async def leader():
    def create(tx):
        tx.services.create(Service(id="web", owner="shop"))
        return [*map(tx.nodes.create, map(worker_node, (0, 1))), *map(tx.tasks.create, TASKS)]

    async with small_cluster() as cluster:
        await cluster.store.update(create)
        yield Leader(cluster)


@pytest.mark.parametrize(
    ("errors", "place"),
    [
        ({"t1": 20}, ", most of them in task web.1 on host-w1"),
        ({"t1": 11, "t3": 9}, ", most of them on node host-w1"),
        ({"t1": 6, "t2": 5, "t3": 4, "t4": 5}, ""),
    ],
)
async def test_errors_are_attributed_to_a_task_or_node(leader, errors, place):
    await leader.serve(60)
    assert leader.verdicts.is_healthy("web", ERROR_RATE)

    (problem,) = await leader.serve(10, **{id_: count(25, n) for id_, n in errors.items()})

    assert problem.message == f"20 % of its requests have failed for 8 s (normally 0 %){place}"
    assert (problem.task_id, problem.started_ns) == ("t1", NOW_NS + 62 * SECOND_NS)


@pytest.mark.parametrize(
    ("statuses", "has_errors_below_500"), [((25,), True), ((0, 0, 0, 0, 0, 25), False)]
)
async def test_problem_notes_errors_without_a_5xx_status(leader, statuses, has_errors_below_500):
    (problem,) = await leader.serve(10, t1=replace(count(25, 25), statuses=statuses))

    assert problem.has_errors_below_500 is has_errors_below_500


async def test_errors_are_in_the_past_once_each_gateway_has_reported_none(leader):
    await leader.serve(60)
    await leader.serve(10, t1=count(25, 20))

    (problem,) = await leader.serve(10)

    assert problem.message.startswith("20 % of its requests failed until 10 s ago")


async def abort_canary(leader):
    """Stop t1 as an outdated task. Its container has not ended yet."""
    fields = {"desired_state": TaskState.SHUTDOWN, "spec": TaskSpec(ForceUpdate=1)}
    await leader.cluster.store.update(
        lambda tx: tx.tasks.update(replace(tx.tasks.require("t1"), **fields))
    )
    await leader.loop.judge_services()
    return leader.verdicts.problems["web"]


@pytest.mark.parametrize(("other_errors", "is_undone"), [(0, True), (5, False)])
async def test_errors_are_undone_with_the_only_tasks_that_had_them(leader, other_errors, is_undone):
    await leader.serve(60)
    (before,) = await leader.serve(20, t1=count(25, 25), t2=count(25, other_errors))

    (after,) = await abort_canary(leader)

    assert (before.is_undone, after.is_undone) == (False, is_undone)


async def test_errors_are_not_undone_if_no_other_task_has_served(leader):
    idle = {task.id: RequestCount() for task in TASKS}
    await leader.serve(20, **idle | {"t1": count(25, 25)})

    (problem,) = await abort_canary(leader)

    assert not problem.is_undone


async def test_errors_that_outlast_their_tasks_are_not_undone(leader):
    await leader.serve(60)
    await leader.serve(20, t1=count(25, 25))
    await abort_canary(leader)

    (problem,) = await leader.serve(10, t1=RequestCount(), t2=count(25, 25))

    assert not problem.is_undone


async def test_time_of_the_last_error_is_kept_although_it_is_no_problem(leader):
    await leader.serve(5, t1=count(25, 1))
    failed_ns = leader.clock.now_ns()

    await leader.serve(10)

    assert leader.verdicts.last_error_ns == {"web": failed_ns}


async def test_errors_that_are_reported_after_their_requests_count(leader):
    idle = {task.id: RequestCount() for task in TASKS}
    for _ in range(10):
        await leader.serve(5, **idle | {"t1": count(1)})
        problems = await leader.serve(5, **idle | {"t1": RequestCount(errors=1)})

    assert [problem.reason for problem in problems] == [ERROR_RATE]


async def test_problem_that_outlasts_its_errors_has_the_time_of_the_last(leader):
    await leader.serve(60)
    await leader.serve(20, t1=count(25, 25))

    (problem,) = await leader.serve(20)

    assert problem.last_ns == NOW_NS + 80 * SECOND_NS


async def test_problem_that_relapses_has_the_time_until_which_requests_were_fine(leader):
    await leader.serve(60)
    (first,) = await leader.serve(20, t1=count(25, 25))
    await leader.serve(20)

    (relapse,) = await leader.serve(10, t1=count(25, 25))

    assert (first.recovered_ns, relapse.recovered_ns) == (0, NOW_NS + 100 * SECOND_NS)
    assert relapse.started_ns == first.started_ns


async def test_message_does_not_count_the_time_before_a_recovery(leader):
    await leader.serve(60)
    await leader.serve(20, t1=count(25, 25))
    await leader.serve(20)

    (relapse,) = await leader.serve(10, t1=count(25, 25))

    assert "have failed for 8 s" in relapse.message
    assert relapse.relapsed_ns == NOW_NS + 102 * SECOND_NS


async def test_slow_responses_name_the_limit_and_the_past(leader):
    await leader.serve(60)

    (problem,) = await leader.serve(25, t2=count(25, slow=25))

    assert (problem.level, problem.slow_ms, problem.task_id) == ("warning", 200, "t2")
    assert problem.message.startswith(
        "25 % of its requests have taken over 200 ms for 23 s (normally 95 % take up to 10 ms)"
    )


async def test_errors_of_a_task_that_has_crashed_are_no_problem_at_first(leader):
    await leader.serve(60)
    failed = {"status": TaskStatus(State=TaskState.FAILED), "ended_ns": leader.clock.now_ns()}
    await leader.cluster.store.update(
        lambda tx: tx.tasks.update(replace(tx.tasks.require("t1"), **failed))
    )

    assert await leader.serve(15, t1=count(25, 25)) == ()


@pytest.mark.parametrize(("stack", "early_problems"), [("shop", 0), ("blog", 1)])
async def test_errors_during_a_move_in_the_stack_count_only_if_they_last(
    leader, stack, early_problems
):
    await leader.serve(60)
    move = VolumeOperation(id="m", owner=stack, stopped_ns=leader.clock.now_ns())
    await leader.cluster.store.update(lambda tx: tx.volume_operations.create(move))

    assert len(await leader.serve(20, t1=count(25, 25))) == early_problems
    assert len(await leader.serve(20, t1=count(25, 25))) == 1


async def test_late_reports_are_not_judged(leader):
    assert await leader.serve(30, age_s=600, t1=count(25, 25)) == ()


async def test_new_leader_takes_the_start_of_a_problem_from_the_history(leader):
    now_s = NOW_NS // SECOND_NS
    start_s = (now_s - 300) // FINE_STEP_S * FINE_STEP_S
    rows = pack_traffic({"web": [600, 150]})
    step = HistoryStep(step_s=FINE_STEP_S, start_s=start_s, covered_s=FINE_STEP_S, traffic=rows)
    leader.traffic.history.add(step, now_s)

    (problem,) = await leader.serve(10, t1=count(25, 25))

    assert round(problem.started_ns / SECOND_NS) == start_s + FINE_STEP_S


async def test_removed_service_loses_its_verdict(leader):
    assert await leader.serve(10, t1=count(25, 25))
    await leader.cluster.store.update(lambda tx: tx.services.remove("web"))

    leader.loop.prune()

    assert leader.verdicts.problems == {}


async def test_problem_ends_without_requests_once_its_task_is_replaced(leader):
    async def stay_idle():
        for _ in range(10):
            leader.clock.advance(5)
            await leader.loop.judge_services()
        return leader.verdicts.problems

    await leader.serve(10, t1=count(25, 25))
    assert await stay_idle()

    await leader.cluster.store.update(lambda tx: tx.tasks.remove("t1"))

    assert await stay_idle() == {}


async def test_hung_requests_are_named(leader):
    await leader.serve(60)

    (problem,) = await leader.serve(40, t1=RequestCount(abandoned=25))

    assert problem.message.endswith("; 200 got no response before their clients gave up")


@pytest.mark.parametrize("had_requests", [True, False])
async def test_new_leader_says_that_it_has_not_judged_earlier_traffic(leader, had_requests):
    now_s = leader.clock.now_ns() // SECOND_NS
    start_s = (now_s - 60) // FINE_STEP_S * FINE_STEP_S
    rows = pack_traffic({"web": [600, 0]} if had_requests else {})
    step = HistoryStep(step_s=FINE_STEP_S, start_s=start_s, covered_s=FINE_STEP_S, traffic=rows)
    leader.traffic.history.add(step, now_s)
    states, running = [], asyncio.create_task(leader.loop.run())

    for _ in range(40):
        await asyncio.sleep(0)
        states.append(leader.verdicts.is_warming_up)
        leader.clock.advance(1)
    running.cancel()

    assert (states[0], states[-1]) == (had_requests, False)


@pytest.mark.parametrize(("later_errors", "problem_count"), [(0, 0), (25, 1)])
async def test_burst_is_published_until_it_ends_or_is_a_problem(
    leader, later_errors, problem_count
):
    await leader.serve(60)
    assert await leader.serve(5, t1=count(25, 25)) == ()
    assert leader.verdicts.error_bursts["web"].message.startswith("25 % of its requests")

    problems = await leader.serve(5, t1=count(25, later_errors))

    assert (len(problems), leader.verdicts.error_bursts) == (problem_count, {})


@pytest.mark.parametrize(("task_count", "level"), [(2, "warning"), (4, "error")])
async def test_service_is_an_error_while_most_requests_hang(leader, task_count, level):
    await leader.serve(60)
    hanging = {task.id: RequestCount(abandoned=25) for task in TASKS[:task_count]}

    await leader.serve(5, **hanging)
    assert ("web" in leader.verdicts.error_bursts) is (level == "error")
    assert [problem.level for problem in await leader.serve(30, **hanging)] == [level]

    assert [problem.level for problem in await leader.serve(5)] == ["warning"]
    assert leader.verdicts.error_bursts == {}
