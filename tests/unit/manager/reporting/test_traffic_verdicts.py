"""Tests for the leader's verdicts on traffic."""

from msgspec.structs import replace

from manager.reporting.traffic_verdicts import (
    ERROR_RATE,
    SLOW_RESPONSES,
    TRAFFIC_REASONS,
    TrafficProblem,
    TrafficVerdicts,
)
from skep.api.types.monitoring.overview import FindingLevel

ERRORS = TrafficProblem(reason=ERROR_RATE, level=FindingLevel.ERROR, started_ns=1, message="20 %")
ALL = frozenset(TRAFFIC_REASONS)


def test_service_is_healthy_only_when_known_and_without_the_problem():
    verdicts = TrafficVerdicts()
    assert not verdicts.is_healthy("web", ERROR_RATE)

    verdicts.put("web", [ERRORS], ALL)

    assert not verdicts.is_healthy("web", ERROR_RATE)
    assert verdicts.is_healthy("web", SLOW_RESPONSES)


def test_listeners_hear_of_a_start_and_an_end_but_not_of_new_figures():
    verdicts, counts = TrafficVerdicts(), []
    verdicts.listeners.append(lambda: counts.append(len(verdicts.problems)))

    verdicts.put("web", [ERRORS], ALL)
    verdicts.put("web", [replace(ERRORS, message="21 %")], ALL)
    assert verdicts.problems["web"][0].message == "21 %"
    verdicts.put("web", [], ALL)

    assert counts == [1, 0]
