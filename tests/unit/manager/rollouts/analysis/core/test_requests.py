"""The analyzer of a rollout's requests, on simulated traffic."""

from __future__ import annotations

from random import Random

import pytest

from manager.rollouts.analysis.core.requests import RequestAnalyzer
from manager.rollouts.core.machine import Verdict
from manager.rollouts.core.traffic import current_period
from skep.api.types.networking.gateway import RequestCount, Side, SideRequestCount
from tests.fakes.gateway_traffic import BROKEN, Version
from tests.unit.manager.rollouts.analysis.core.traffic import SLOW, Canary


@pytest.mark.parametrize("nodes", [1, 3, 10])
def test_broken_version_at_5_percent_fails_within_5_seconds_and_30_requests(nodes: int) -> None:
    for seed in range(100):
        canary = Canary(5, nodes, seed)

        assert canary.run(4, BROKEN).startswith("errors: ")
        assert canary.analyzer.counter.total.canary.errors <= 20  # the abort takes another report


@pytest.mark.slow
def test_at_most_1_percent_of_1000_good_rollouts_fail() -> None:
    random, failures = Random(22), []
    for seed in range(1000):
        canary = Canary(0, random.choice([1, 1, 2, 3]), seed, warm_up="0")
        version = Version(random.choice([0, 0.001, 0.01, 0.05, 0.3]), random.choice([2, 40, 900]))
        per_report = random.choice([3, 30, 300, 3000])
        for share in random.choice([(0, 100), (5, 100), (1, 10, 50), (10, 50, 100), (5,)]):
            canary.change(share=share)
            canary.run(random.choice([2, 4, 16]), version, version, per_report, report_s=1)
        failures.append(canary.analyzer.describe_failure())

    assert sum(map(bool, failures)) <= 10


def test_doubled_error_rate_is_detected() -> None:
    assert Canary(10).run(300, Version(0.02), Version(0.01), per_report=3000).startswith("errors")


def test_slow_traffic_is_collected_until_both_sides_have_requests() -> None:
    canary = Canary(10)

    assert canary.run(600, BROKEN, per_report=1).startswith("errors: ")
    assert canary.analyzer.counter.total.canary.errors <= 15


def test_long_healthy_period_does_not_hide_a_later_failure() -> None:
    canary, usual = Canary(50), Version(0.05)
    assert canary.run(3600, usual, usual, per_report=10_000, report_s=10) == ""

    assert canary.run(2, BROKEN, usual).startswith("errors: ")


def test_an_outage_of_both_sides_is_not_the_fault_of_the_canary() -> None:
    canary = Canary(5)
    canary.run(10)

    assert canary.run(60, BROKEN, BROKEN) == ""


def test_lasting_slowness_fails() -> None:
    assert Canary(5).run(30, SLOW).startswith("latency: the new tasks answer in ")


@pytest.mark.parametrize(("stable_ms", "canary_ms"), [(1, 30), (10, 40), (200, 350)])
def test_a_busier_node_is_tolerated(stable_ms: int, canary_ms: int) -> None:
    versions = Version(median_ms=canary_ms), Version(median_ms=stable_ms)

    assert Canary(50).run(120, *versions, per_report=2000) == ""


def test_a_cold_start_and_short_stalls_are_tolerated() -> None:
    canary = Canary(50)
    canary.run(18, SLOW, per_report=2000)
    for _ in range(5):
        canary.run(10, per_report=2000)
        canary.run(8, SLOW, per_report=2000)

    assert canary.analyzer.describe_failure() == ""


def test_a_sticky_user_with_errors_is_tolerated_but_a_broken_version_is_not() -> None:
    canary = Canary(20, sticky="true")
    canary.run(1, BROKEN)

    assert canary.run(60, Version(0.03)) == ""
    assert canary.run(15, BROKEN).startswith("errors: ")


@pytest.mark.parametrize("earlier_s", [0, 0.5, 60])
def test_a_broken_version_fails_at_100_percent(earlier_s: float) -> None:
    canary = Canary(0)
    canary.run(earlier_s)
    canary.change(share=100)

    assert canary.run(10, BROKEN, per_report=1).startswith("errors: ")


def test_a_broken_version_is_not_promoted_for_lack_of_stable_requests() -> None:
    canary = Canary(50, sticky="true")
    canary.gateways[0].send(canary.rollout, Side.CANARY, 20, BROKEN)
    canary.report()

    assert canary.analyzer.end_step().failure.startswith("errors: 20 of 20 requests")


def test_a_broken_version_fails_at_once_on_the_only_node_of_a_global_service() -> None:
    canary = Canary(10)
    canary.change(is_single_node=True)
    canary.gateways[0].send(canary.rollout, Side.CANARY, 20, BROKEN)
    canary.report()

    assert canary.analyzer.describe_failure().startswith("errors: ")


def test_errors_that_the_old_version_had_too_pass_at_100_percent() -> None:
    canary, flaky = Canary(0), Version(0.7)
    canary.run(1, flaky, flaky)
    canary.change(share=100)

    assert canary.run(60, flaky) == ""


def test_a_slow_version_fails_at_100_percent() -> None:
    canary = Canary(0)
    canary.run(1)
    canary.change(share=100)

    assert canary.run(40, SLOW).startswith("latency: ")


@pytest.mark.parametrize(("labels", "check"), [({}, ""), ({"max_errors": "1%"}, "max-errors")])
def test_chosen_requests_count_for_limits_only(labels: dict[str, str], check: str) -> None:
    canary = Canary(5, **labels)
    canary.gateways[0].send(canary.rollout, Side.CANARY, 50, BROKEN, is_chosen=True)

    assert canary.run(5).partition(":")[0] == check


def test_a_comparison_that_is_off_fails_nothing() -> None:
    assert Canary(5, compare="off").run(40, Version(1.0, 400)) == ""


@pytest.mark.parametrize("limit", ["1%", "0"])
def test_a_limit_does_not_fail_on_one_early_error(limit: str) -> None:
    canary = Canary(50, max_errors=limit)
    canary.gateways[0].send(canary.rollout, Side.CANARY, 1, BROKEN)
    canary.report()

    assert canary.run(1) == ""
    assert canary.analyzer.end_step() == Verdict()


def test_a_narrowly_exceeded_limit_fails_at_the_end_of_the_step() -> None:
    canary = Canary(50, max_errors="1%", compare="off")
    canary.gateways[0].send(canary.rollout, Side.CANARY, 4, BROKEN)
    canary.gateways[0].send(canary.rollout, Side.CANARY, 196)
    canary.report()

    assert canary.analyzer.describe_failure() == ""
    assert canary.analyzer.end_step() == Verdict(
        failure="max-errors: 4 of 200 requests (2 %) to the new tasks failed: at most 1 % may"
    )


def test_a_latency_limit_holds_the_step_through_the_warm_up_and_then_fails() -> None:
    canary = Canary(50, max_latency="p90:200ms")

    assert canary.run(9, SLOW, SLOW) == ""
    assert canary.analyzer.end_step() == Verdict(inconclusive="20 requests to the new tasks")
    assert canary.run(2, SLOW, SLOW).startswith("max-latency.p90: ")


def test_a_corrected_limit_applies_at_once() -> None:
    canary, flaky = Canary(50, max_errors="50%"), Version(0.2)
    assert canary.run(5, flaky, flaky) == ""

    canary.labels = {"skep.rollout.max-errors": "1%"}
    canary.change()

    assert canary.run(1, flaky, flaky).startswith("max-errors: ")


def test_each_step_with_traffic_needs_its_own_requests() -> None:
    canary = Canary(0)
    assert canary.analyzer.end_step() == Verdict()
    canary.change(share=50)
    canary.run(1)
    assert canary.analyzer.end_step() == Verdict()

    canary.change(share=100)

    assert canary.analyzer.end_step() == Verdict(inconclusive="20 requests to the new tasks")


def test_repeated_late_and_restarted_reports_count_each_request_once() -> None:
    canary = Canary(50)
    canary.run(0.5)
    early = canary.gateways[0].report()
    canary.run(0.5)
    canary.report()
    canary.gateways[0].restart()
    canary.run(0.5)
    canary.analyzer.add("0", early.instance, early.counts, 0)
    canary.report()

    total = canary.analyzer.counter.total
    assert total.canary.requests + total.stable.requests == 300


def test_an_error_count_that_rises_and_falls_is_not_added_up() -> None:
    canary = Canary(50)
    for number in range(1, 20):
        count = RequestCount(10 * number, number % 2)
        entry = SideRequestCount(
            service_id="web", period=current_period(canary.rollout), side=Side.CANARY, count=count
        )
        canary.analyzer.add("0", "first", [entry], 0)

    assert canary.analyzer.counter.total.canary == RequestCount(190, 1)


def test_version_whose_errors_are_reported_after_their_requests_fails() -> None:
    canary = Canary(50)
    for number in range(1, 10):
        sides = {
            Side.CANARY: RequestCount(3 * number, 3 * number - 3),
            Side.STABLE: RequestCount(3 * number),
        }
        counts = [
            SideRequestCount(
                service_id="web", period=current_period(canary.rollout), side=side, count=count
            )
            for side, count in sides.items()
        ]
        canary.analyzer.add("0", "first", counts, 0)

    assert canary.analyzer.describe_failure().startswith("errors: ")


@pytest.mark.parametrize("fields", [{"attempt_started_ns": 7}, {"canary": 4}, {"canary": 22}])
@pytest.mark.parametrize("has_new_leader", [False, True])
def test_a_failure_does_not_count_after_a_resume_or_retry(
    fields: dict[str, int], has_new_leader: bool
) -> None:
    canary = Canary(50)
    assert canary.run(5, BROKEN) != ""

    canary.change(**fields)
    if has_new_leader or "canary" in fields:
        canary.analyzer = RequestAnalyzer(canary.rollout, canary.labels)

    assert canary.run(5) == ""


@pytest.mark.parametrize(
    ("share", "stable_abandons", "fails"), [(5, False, True), (100, False, True), (5, True, False)]
)
def test_version_that_hangs_fails_unless_clients_abandon_both_sides(
    share: int, stable_abandons: bool, fails: bool
) -> None:
    canary = Canary(share, max_errors="1%")
    period = current_period(canary.rollout)

    for report in range(1, 11):
        rest = (100 - share) * report
        sides = {
            Side.CANARY: RequestCount(abandoned=share * report),
            Side.STABLE: RequestCount(abandoned=rest) if stable_abandons else RequestCount(rest),
        }
        counts = [
            SideRequestCount(service_id="web", period=period, side=side, count=count)
            for side, count in sides.items()
        ]
        canary.analyzer.add("node", "first", counts, report * 10**9)

    assert bool(canary.analyzer.describe_failure()) == fails
