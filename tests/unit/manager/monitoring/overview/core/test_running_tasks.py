"""Findings about traffic, and about the problems that nodes report for their tasks."""

import re
from urllib.parse import urlencode

import pytest
from msgspec.structs import replace

from engine.gateway.access_log.core.filters import is_match
from engine.gateway.access_log.core.records import LogRecord
from manager.access.core.view import ScopedView
from manager.reporting.traffic_verdicts import ERROR_RATE, TrafficProblem
from skep.api.compatibility import CompatibilityLevel
from skep.api.http.gateway_logs import parse_log_filter
from skep.api.http.query import Arguments, parse_pairs
from skep.api.types.monitoring.node_health import HealthReport, TaskProblem
from skep.api.types.monitoring.overview import FindingLevel

FULL = TaskProblem(
    task_id="t1", fault="volume-full", since_ns=1, target="/data", size_bytes=8 << 20
)


def reported(*problems, node_id="w1"):
    return {"health_reports": {node_id: HealthReport(task_problems=problems)}}


async def test_full_volume_is_an_error_of_its_service(shop):
    await shop.add_service("db")

    (finding,) = shop.list_problems(**reported(FULL))

    assert (finding.Level, finding.Reason, finding.TaskID) == ("error", "volume-full", "t1")
    assert finding.Message == (
        "volume /data has no space left (its size is 8 MiB), in task db.1 on host-w1"
    )


async def test_killed_child_process_is_a_warning(shop):
    await shop.add_service("db")
    kill = TaskProblem(task_id="t1", fault="out-of-memory", since_ns=shop.cluster.now_ns)
    shop.wait(30)

    (finding,) = shop.list_problems(**reported(kill))

    assert (finding.Level, finding.Reason) == ("warning", "out-of-memory")
    assert "a process in task db.1 on host-w1 was killed 30 s ago" in finding.Message


async def test_reports_about_other_nodes_tasks_and_unknown_faults_are_ignored(shop):
    await shop.add_service("db")

    assert shop.list_problems(**reported(FULL, node_id="m1")) == []
    assert shop.list_problems(**reported(TaskProblem(task_id="t1", fault="new", since_ns=1))) == []


async def test_errors_that_ended_with_their_tasks_are_no_problem(shop):
    await shop.add_service("web")
    errors = TrafficProblem(reason=ERROR_RATE, level=FindingLevel.ERROR, started_ns=1, message="x")

    assert shop.list_problems(traffic_problems={"web": [replace(errors, is_undone=True)]}) == []


async def test_problems_are_shown_only_in_their_scope(shop):
    await shop.add_service("web")
    errors = TrafficProblem(reason=ERROR_RATE, level=FindingLevel.ERROR, started_ns=1, message="x")
    observed = {"traffic_problems": {"web": [errors]}, **reported(FULL)}

    own = shop.list_problems(ScopedView(shop.view.state, {"shop"}), **observed)

    assert [finding.Reason for finding in own] == ["volume-full", "error-rate"]
    assert shop.list_problems(ScopedView(shop.view.state, {"blog"}), **observed) == []


@pytest.mark.parametrize(
    ("has_errors_below_500", "shown"), [(False, [0, 502]), (True, [0, 200, 502])]
)
async def test_suggested_command_shows_every_kind_of_failed_request(
    shop, has_errors_below_500, shown
):
    await shop.add_service("web")
    errors = TrafficProblem(
        reason=ERROR_RATE,
        level=FindingLevel.ERROR,
        started_ns=1,
        message="x",
        has_errors_below_500=has_errors_below_500,
    )

    (finding,) = shop.list_problems(traffic_problems={"web": [errors]})

    query = urlencode(re.findall(r"--(\S+) (\S+)", finding.Command))
    wanted = parse_log_filter(Arguments(parse_pairs(query.encode())))
    assert [code for code in (0, 200, 502) if is_match(LogRecord(1, status=code), wanted)] == shown


@pytest.mark.parametrize(("level", "reasons"), [("0.4.0", []), ("0.5.0", ["incomplete"])])
async def test_requests_that_a_new_leader_has_not_judged_are_unknown(shop, level, reasons):
    (cluster,) = shop.view.clusters
    await shop.put(replace(cluster, compatibility_level=CompatibilityLevel(level)))

    problems = shop.inspect(is_traffic_unjudged=True).Problems

    assert [finding.Reason for finding in problems if finding.IsUnknown] == reasons
