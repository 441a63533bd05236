"""Tests for the leader's verdicts on traffic."""

import asyncio

from msgspec.structs import replace

from manager.reporting.traffic_verdicts import (
    ERROR_RATE,
    SLOW_RESPONSES,
    TRAFFIC_REASONS,
    TrafficProblem,
    TrafficVerdicts,
)
from skep.api.types.overview import FindingLevel

ERRORS = TrafficProblem(reason=ERROR_RATE, level=FindingLevel.ERROR, started_ns=1, message="20 %")
ALL = frozenset(TRAFFIC_REASONS)


def test_service_is_healthy_only_when_known_and_without_the_problem():
    verdicts = TrafficVerdicts()
    assert not verdicts.is_healthy("web", ERROR_RATE)

    verdicts.put("web", [ERRORS], ALL)

    assert not verdicts.is_healthy("web", ERROR_RATE)
    assert verdicts.is_healthy("web", SLOW_RESPONSES)


def test_new_figures_do_not_change_the_version():
    verdicts = TrafficVerdicts()
    verdicts.put("web", [ERRORS], ALL)

    verdicts.put("web", [replace(ERRORS, message="21 %")], ALL)

    assert (verdicts.version, verdicts.problems["web"][0].message) == (1, "21 %")


async def test_end_of_a_problem_wakes_waiters():
    verdicts = TrafficVerdicts()
    verdicts.put("web", [ERRORS], ALL)
    waiter = asyncio.create_task(verdicts.wait_changed(verdicts.version))
    await asyncio.sleep(0)
    assert not waiter.done()

    verdicts.put("web", [], ALL)

    await waiter
    assert verdicts.problems == {}
