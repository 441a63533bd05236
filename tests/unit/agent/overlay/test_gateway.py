"""Confirmations with draining tasks, and reports of the node's gateway."""

import asyncio

from api.errors import Unavailable, Unsupported
from api.types.gateway import GatewayReport
from tests.unit.agent.overlay.test_sync import Bed, whole
from tests.unit.agent.waiting import until


async def pass_time(bed, seconds):
    for _ in range(round(seconds * 10)):
        bed.clock.advance(0.1)
        for _ in range(5):
            await asyncio.sleep(0)


async def test_update_is_confirmed_again_whenever_its_draining_tasks_change():
    bed = Bed()
    bed.plane.draining_tasks = frozenset({"t1", "t2"})
    async with bed.session():
        bed.tell(7, whole("a"), is_complete=True)
        await pass_time(bed, 1)
        for tasks in {"t2"}, set():
            bed.plane.draining_tasks = frozenset(tasks)
            await pass_time(bed, 1)

    assert [update.sequence for update in bed.plane.routed] == [7]
    assert (bed.manager.confirmed, bed.manager.draining) == ([7] * 3, [{"t1", "t2"}, {"t2"}, set()])


async def test_report_is_sent_when_it_changes_and_when_a_session_begins():
    bed = Bed()
    first, second = GatewayReport(instance="1"), GatewayReport(instance="1", problem="port 80")
    async with bed.session():
        bed.plane.report = first
        bed.tell(1, whole("a"), is_complete=True)
        await pass_time(bed, 3)
        bed.plane.report = second
        await pass_time(bed, 0.6)
    async with bed.session():
        bed.tell(1, whole("a"), is_complete=True)
        await until(lambda: len(bed.manager.gateway_reports) == 3)

    assert bed.manager.gateway_reports == [first, second, second]
    assert bed.plane.repairs == 1


async def test_removed_gateway_withdraws_its_problem_and_is_not_polled():
    bed = Bed()
    async with bed.session():
        bed.plane.report = GatewayReport(problem="no haproxy")
        bed.tell(1, whole("a"), is_complete=True)
        await pass_time(bed, 1)
        bed.plane.report = None
        await pass_time(bed, 3)
        repairs = bed.plane.repairs
        bed.plane.report = GatewayReport(problem="unseen")
        await pass_time(bed, 5)

    assert [report.problem for report in bed.manager.gateway_reports] == ["no haproxy", ""]
    assert bed.plane.repairs == repairs


async def test_failed_report_is_repeated_unless_the_manager_is_too_old():
    for error, expected in (Unavailable("busy"), [GatewayReport()]), (Unsupported("old"), []):
        bed = Bed()
        bed.manager.report_errors = [error]
        async with bed.session():
            bed.tell(1, whole("a"), is_complete=True)
            await pass_time(bed, 2)
            bed.tell(2)
            await pass_time(bed, 1)

        assert (bed.manager.gateway_reports, bed.manager.confirmed) == (expected, [1, 2])
