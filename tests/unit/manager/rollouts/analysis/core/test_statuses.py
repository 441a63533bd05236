"""The comparison of status classes, through the analyzer, on simulated traffic."""

from __future__ import annotations

from random import Random

import pytest

from manager.rollouts.analysis.core.requests import RequestAnalyzer
from manager.rollouts.core.traffic import current_period
from manager.state.objects.rollout import Rollout, RolloutState
from skep.api.types.gateway import RequestCount, Side, SideRequestCount, StatusClass

OK, REDIRECT, DENIED, NOT_FOUND, CLIENT_ERROR, _ = StatusClass
Mix = dict[StatusClass, float]
GOOD: Mix = {OK: 1}


class Traffic:
    """One gateway that reports twice a second."""

    def __init__(self, seed: int = 1, *, has_classes: bool = True, **labels: str) -> None:
        self.labels = {f"skep.rollout.{key}": value for key, value in labels.items()}
        self.analyzer = RequestAnalyzer(Rollout(id="web", stable=1, canary=2), self.labels)
        self.random = Random(seed)
        self.has_classes = has_classes
        self.counts: dict[tuple[str, Side], RequestCount] = {}
        self.now_ns = 0

    def run(self, seconds: int, share: int, canary: Mix, stable: Mix, rate: int = 20) -> str:
        """Serve `rate` requests a second; return why the canary has failed, if it has."""
        rollout = Rollout(id="web", stable=1, canary=2, state=RolloutState.HOLDING, share=share)
        self.analyzer.sync(rollout, self.labels)
        for _ in range(2 * seconds):
            self.now_ns += 10**9 // 2
            for _ in range(rate // 2):
                is_canary = 100 * self.random.random() < share
                mix = canary if is_canary else stable
                (kind,) = self.random.choices([*mix], [*mix.values()])
                statuses = (0,) * kind + (1,) if self.has_classes else ()
                key = current_period(rollout), Side.CANARY if is_canary else Side.STABLE
                count = RequestCount(1, latencies=(1,), statuses=statuses)
                self.counts[key] = self.counts.get(key, RequestCount()) + count
            rows = [
                SideRequestCount(service_id="web", period=period, side=side, count=count)
                for (period, side), count in self.counts.items()
            ]
            self.analyzer.add("node", "proxy", rows, self.now_ns)
        return self.analyzer.describe_failure()


@pytest.mark.parametrize(
    ("kind", "name"),
    [(NOT_FOUND, "404"), (DENIED, "401/403"), (REDIRECT, "3xx"), (CLIENT_ERROR, "other 4xx")],
)
@pytest.mark.parametrize("share", [20, 50])
def test_version_with_only_one_class_fails(kind: StatusClass, name: str, share: int) -> None:
    assert Traffic().run(5, share, {kind: 1}, GOOD) == (
        f"statuses: too many {name}: the new tasks answer {name} (100 %); the old tasks 2xx (100 %)"
    )


def test_version_that_rejects_every_login_fails() -> None:
    reason = Traffic().run(60, 25, {OK: 9, DENIED: 1}, {OK: 99.5, DENIED: 0.5}, rate=40)

    assert reason.startswith("statuses: too many 401/403: ")


@pytest.mark.parametrize("share", [5, 50, 95, 100])
def test_scanner_that_comes_and_goes_aborts_no_good_version(share: int) -> None:
    scanned: Mix = {OK: 1, NOT_FOUND: 30, DENIED: 3}
    for seed in range(20):
        traffic = Traffic(seed)

        traffic.run(3, 50, GOOD, GOOD)
        traffic.run(5, share, scanned, scanned, rate=100)

        assert traffic.run(2, share, GOOD, GOOD) == ""


def test_few_requests_prove_nothing() -> None:
    assert Traffic().run(4, 50, {NOT_FOUND: 1}, GOOD, rate=2) == ""


@pytest.mark.parametrize(("stable", "is_failing"), [(GOOD, True), ({NOT_FOUND: 1}, False)])
def test_switch_to_a_version_that_never_succeeds_fails_if_the_old_one_did(
    stable: Mix, is_failing: bool
) -> None:
    traffic = Traffic()
    traffic.run(3, 0, GOOD, stable)

    assert bool(traffic.run(5, 100, {NOT_FOUND: 1}, stable)) is is_failing


@pytest.mark.parametrize(
    "traffic", [Traffic(has_classes=False), Traffic(compare="errors,latency")], ids=["old", "off"]
)
def test_statuses_are_not_judged_without_classes_or_against_the_label(traffic: Traffic) -> None:
    assert traffic.run(5, 50, {NOT_FOUND: 1}, GOOD) == ""
    assert "statuses" not in [result.name for result in traffic.analyzer.results()]
