"""The health monitor: what it collects, and when it reports."""

import asyncio
from dataclasses import replace

import pytest

from agent.health.monitor import HealthMonitor
from agent.health.reporter import HealthReporter
from skep.api.errors import Forbidden
from skep.api.types.monitoring.node_health import HealthReport, NodeProblem
from tests.fakes.clock import FakeClock
from tests.fakes.dispatchers import FakeManager

FULL = NodeProblem(reason="disk-full", message="the disk is full")


class Node:
    """A monitor with one source, and its leader."""

    def __init__(self):
        self.clock, self.manager, self.problems = FakeClock(), FakeManager(), []
        self.monitor = HealthMonitor(self.clock)
        self.monitor.add_problem_source("the disk", lambda: self.problems)

    async def pass_seconds(self, seconds):
        for _ in range(seconds):
            for _ in range(3):
                await asyncio.sleep(0)
            self.clock.advance(1)


@pytest.fixture
async def node():
    node = Node()
    link = replace(node.manager.link(node.clock), random=lambda: 0.5)
    task = asyncio.create_task(HealthReporter(node.monitor, link).run())
    await node.pass_seconds(1)
    assert node.manager.health_reports == [HealthReport()]
    node.manager.health_reports.clear()
    yield node
    assert not task.done()
    task.cancel()


async def test_report_is_not_repeated_for_an_older_leader(node):
    await node.pass_seconds(10)
    assert node.manager.health_reports == []


async def test_fault_and_its_end_are_each_reported_once(node):
    node.problems = [FULL]
    await node.pass_seconds(10)
    node.problems = []
    await node.pass_seconds(10)
    assert node.manager.health_reports == [HealthReport(problems=(FULL,)), HealthReport()]


async def test_report_is_delayed_in_a_large_cluster(node):
    node.monitor.jitter_s, node.problems = 20, [FULL]
    await node.pass_seconds(9)
    assert node.manager.health_reports == []
    await node.pass_seconds(3)
    assert node.manager.health_reports == [HealthReport(problems=(FULL,))]


async def test_leader_that_refuses_reports_is_asked_rarely_and_keeps_the_session(node):
    node.manager.health_errors = [Forbidden("unknown method")] * 100
    node.problems = [FULL]
    await node.pass_seconds(300)
    assert 85 < len(node.manager.health_errors) < 100


async def test_failed_source_hides_no_other(node):
    node.problems = [FULL]
    node.monitor.add_problem_source("the clock", lambda: 1 / 0)
    assert [(p.reason, p.message) for p in node.monitor.build_report().problems] == [
        ("disk-full", "the disk is full"),
        ("check-failed", "the check of the clock failed: division by zero"),
    ]


async def test_check_is_repeated_and_its_failure_is_a_problem(node):
    results = [[FULL], OSError("no socket"), []]

    async def check():
        if isinstance(result := results.pop(0), Exception):
            raise result
        return result

    node.monitor.add_check("the firewall", check)
    checks = asyncio.create_task(node.monitor.repeat_checks())
    await node.pass_seconds(8)
    checks.cancel()

    reasons = [[p.reason for p in report.problems] for report in node.manager.health_reports]
    assert reasons == [["disk-full"], ["check-failed"], []]


async def test_report_is_complete_only_once_every_check_has_run(node):
    node.monitor.add_check("the firewall", lambda: asyncio.sleep(0, []))
    assert node.monitor.find_pending_check()

    await node.monitor.probe()
    await node.pass_seconds(3)

    assert (node.monitor.find_pending_check(), node.monitor.get_age_s()) == ("", 3)


async def test_check_that_stalls_is_named_once_its_last_result_is_too_old(node):
    answers = asyncio.Queue()

    async def check_firewall():
        return []

    node.monitor.add_check("the firewall", check_firewall)
    node.monitor.add_check("the volumes", answers.get)
    answers.put_nowait([])
    checks = asyncio.create_task(node.monitor.repeat_checks())
    await node.pass_seconds(30)
    assert node.monitor.find_pending_check() == ""

    await node.pass_seconds(30)

    assert node.monitor.find_pending_check() == "the volumes"
    checks.cancel()
