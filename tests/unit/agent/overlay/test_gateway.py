"""Acknowledgements with draining tasks, and reports of the node's gateway."""

import asyncio

from skep.api.errors import Unavailable, Unsupported
from skep.api.types.networking.gateway import GatewayReport
from tests.support.waiting import step_until
from tests.unit.agent.overlay.harness import OverlayHarness, full_update


async def pass_time(harness, seconds):
    for _ in range(round(seconds * 10)):
        harness.clock.advance(0.1)
        for _ in range(5):
            await asyncio.sleep(0)


async def test_update_is_confirmed_again_whenever_its_draining_tasks_change():
    harness = OverlayHarness()
    harness.plane.draining_tasks = frozenset({"t1", "t2"})
    async with harness.session():
        harness.send_update(7, full_update("a"), is_complete=True)
        await pass_time(harness, 1)
        for tasks in {"t2"}, set():
            harness.plane.draining_tasks = frozenset(tasks)
            await pass_time(harness, 1)

    assert [update.sequence for update in harness.plane.routed] == [7]
    assert (harness.manager.confirmed, harness.manager.draining) == (
        [7] * 3,
        [{"t1", "t2"}, {"t2"}, set()],
    )


async def test_report_is_sent_when_it_changes_and_when_a_session_begins():
    harness = OverlayHarness()
    first, second = GatewayReport(instance="1"), GatewayReport(instance="1", problem="port 80")
    async with harness.session():
        harness.plane.report = first
        harness.send_update(1, full_update("a"), is_complete=True)
        await pass_time(harness, 3)
        harness.plane.report = second
        await pass_time(harness, 0.6)
    async with harness.session():
        harness.send_update(1, full_update("a"), is_complete=True)
        await step_until(lambda: len(harness.manager.gateway_reports) == 3)

    assert harness.manager.gateway_reports == [first, second, second]
    assert harness.plane.repairs == 1


async def test_removed_gateway_withdraws_its_problem_and_is_not_polled():
    harness = OverlayHarness()
    async with harness.session():
        harness.plane.report = GatewayReport(problem="no haproxy")
        harness.send_update(1, full_update("a"), is_complete=True)
        await pass_time(harness, 1)
        harness.plane.report = None
        await pass_time(harness, 3)
        repairs = harness.plane.repairs
        harness.plane.report = GatewayReport(problem="unseen")
        await pass_time(harness, 5)

    assert [report.problem for report in harness.manager.gateway_reports] == ["no haproxy", ""]
    assert harness.plane.repairs == repairs


async def test_failed_report_is_repeated_unless_the_manager_is_too_old():
    for error, expected in (Unavailable("busy"), [GatewayReport()]), (Unsupported("old"), []):
        harness = OverlayHarness()
        harness.manager.report_errors = [error]
        async with harness.session():
            harness.send_update(1, full_update("a"), is_complete=True)
            await pass_time(harness, 2)
            harness.send_update(2)
            await pass_time(harness, 1)

        assert (harness.manager.gateway_reports, harness.manager.confirmed) == (expected, [1, 2])
