"""A check that looks clearly bad holds its step, before its test is conclusive."""

from __future__ import annotations

import pytest

from manager.rollouts.analysis.core.doubts import is_far_above
from manager.rollouts.analysis.core.requests import RequestAnalyzer
from manager.rollouts.core.machine import Verdict
from skep.api.types.networking.gateway import Side
from tests.fakes.gateway_traffic import BROKEN, Version
from tests.unit.manager.rollouts.analysis.core.statuses import GOOD, NOT_FOUND, Traffic
from tests.unit.manager.rollouts.analysis.core.traffic import SLOW, Canary


def list_undecided(analyzer: RequestAnalyzer) -> list[str]:
    return [result.name for result in analyzer.results() if result.state == "undecided"]


@pytest.mark.parametrize("share", [50, 100])
def test_slow_canary_on_a_quiet_site_never_ends_a_step_or_the_bake(share: int) -> None:
    fast, slow = Version(median_ms=100), Version(median_ms=5000 if share == 100 else 1600)
    for seed in range(20):
        canary = Canary(0, seed=seed)
        canary.run(0.5, stable=fast, per_report=30)
        canary.change(share=share)

        while not canary.run(1, slow, fast, per_report=1, report_s=1):
            assert canary.analyzer.end_step().inconclusive
            assert canary.now_s < 600

        assert canary.analyzer.describe_failure().startswith("latency: ")
        assert list_undecided(canary.analyzer) == []


def test_slow_warm_up_holds_a_short_step_until_the_canary_is_fast() -> None:
    canary = Canary(50)
    canary.run(5, SLOW)
    assert canary.analyzer.end_step() == Verdict(
        inconclusive="enough requests to decide on latency: so far, the new tasks are much slower"
    )

    canary.run(7)

    assert canary.analyzer.end_step() == Verdict()


def test_new_leader_finds_the_doubt_in_its_first_report() -> None:
    canary = Canary(50)
    canary.run(12, SLOW)

    canary.analyzer = RequestAnalyzer(canary.rollout, canary.labels)
    canary.report()

    assert list_undecided(canary.analyzer) == ["latency"]


@pytest.mark.parametrize(
    ("share", "errors", "labels", "undecided"),
    [
        (50, 1, {}, []),
        (50, 2, {}, []),
        (50, 3, {}, []),
        (50, 4, {}, ["errors"]),
        (100, 4, {}, ["errors"]),
        (50, 4, {"compare": "off"}, []),
        (50, 2, {"compare": "off", "max_errors": "1%"}, []),
    ],
)
def test_few_errors_hold_the_step_until_good_requests_outweigh_them(
    share, errors, labels, undecided
) -> None:
    canary = Canary(0, **labels)
    canary.run(1)
    canary.change(share=share)
    gateway = canary.gateways[0]
    gateway.send(canary.rollout, Side.CANARY, errors, BROKEN)
    gateway.send(canary.rollout, Side.CANARY, 20 - errors)
    gateway.send(canary.rollout, Side.STABLE, 100 - share)
    canary.report()

    assert bool(canary.analyzer.end_step().inconclusive) == bool(undecided)
    assert list_undecided(canary.analyzer) == undecided
    assert canary.run(5) == ""
    assert canary.analyzer.end_step() == Verdict()


@pytest.mark.parametrize("share", [50, 100])
def test_missing_pages_are_undecided_before_they_fail(share: int) -> None:
    traffic = Traffic()
    traffic.run(2, 0, GOOD, GOOD)

    assert traffic.run(1, share, {NOT_FOUND: 1}, GOOD, rate=14) == ""
    assert list_undecided(traffic.analyzer) == ["statuses"]


def test_outage_of_both_sides_raises_no_doubt() -> None:
    canary, down = Canary(50), Version(1.0, 400)
    canary.run(15, down, down)

    assert canary.analyzer.end_step() == Verdict()


def test_good_canaries_are_rarely_held_and_soon_released() -> None:
    held_count = 0
    for seed in range(200):
        canary, usual = Canary(50, seed=seed), Version(0.01, 200)
        canary.run(30, usual, usual, per_report=6, report_s=3)
        held_count += bool(list_undecided(canary.analyzer))
        while canary.analyzer.end_step() != Verdict():
            assert canary.run(3, usual, usual, per_report=6, report_s=3) == ""
            assert canary.now_s < 300

    assert held_count <= 10


@pytest.mark.parametrize(("hits", "trials", "holds"), [(2, 2, False), (3, 5, True), (3, 6, False)])
def test_three_bad_requests_hold_a_step_only_as_the_majority(hits, trials, holds) -> None:
    assert is_far_above(hits, trials, 0) == holds


def test_exceeded_limit_is_undecided_until_it_fails_at_the_end_of_the_step() -> None:
    canary = Canary(50, compare="off", max_errors="5%")
    canary.gateways[0].send(canary.rollout, Side.CANARY, 4, BROKEN)
    canary.gateways[0].send(canary.rollout, Side.CANARY, 16)
    canary.report()

    assert list_undecided(canary.analyzer) == ["max-errors"]
    assert canary.analyzer.end_step().failure.startswith("max-errors")


def test_slow_canary_with_few_requests_ends_its_step_at_an_older_level() -> None:
    canary = Canary(50)
    canary.analyzer.may_be_undecided = False
    canary.run(5, SLOW)

    assert (canary.analyzer.end_step(), list_undecided(canary.analyzer)) == (Verdict(), [])
