"""The comparison of requests that follow a page or a sticky user, on simulated visits."""

from __future__ import annotations

from collections import defaultdict
from random import Random

import pytest

from manager.rollouts.analysis.core.requests import RequestAnalyzer
from manager.rollouts.core.traffic import current_period
from manager.state.objects.rollout import Rollout, RolloutState
from skep.api.types.networking.gateway import RequestCount, Side, SideRequestCount, StatusClass
from tests.fakes.gateway_traffic import binomial

STICKY = {"skep.rollout.sticky": "true"}


def build_count(requests, errors=0, missing=0):
    statuses = [0] * len(StatusClass)
    statuses[StatusClass.SUCCESS] = requests - errors - missing
    statuses[StatusClass.NOT_FOUND], statuses[StatusClass.SERVER_ERROR] = missing, errors
    return RequestCount(requests, errors, statuses=tuple(statuses))


def fail_at(ratio, followers=10):
    """Return a visit in which each request fails with this probability."""
    return lambda random: [build_count(n, binomial(random, n, ratio)) for n in (1, followers)]


class Site:
    """A gateway's reports of visits. A visit is a shared request, and those that follow it."""

    def __init__(self, share, seed=1, labels=None, *, reports_followers=True):
        self.rollout = Rollout(
            id="web", stable=1, canary=2, state=RolloutState.HOLDING, share=share
        )
        self.analyzer = RequestAnalyzer(self.rollout, labels or {})
        self.random = Random(seed)
        self.reports_followers = reports_followers
        self.totals, self.followers = defaultdict(RequestCount), defaultdict(RequestCount)

    def run(self, visits, canary, stable, visits_per_report=2):
        """Return the name of the check that has failed after the visits; "" if none has."""
        for number in range(1, visits + 1):
            is_canary = 100 * self.random.random() < self.rollout.share
            side, visit = (Side.CANARY, canary) if is_canary else (Side.STABLE, stable)
            first, followers = visit(self.random)
            self.totals[side] += first + followers
            self.followers[side] += followers
            if number % visits_per_report == 0 and (failure := self._report()):
                return failure.partition(":")[0]
        return ""

    def _report(self):
        rows = [
            SideRequestCount(
                service_id="web",
                period=current_period(self.rollout),
                side=side,
                count=count,
                followers=self.followers[side] if self.reports_followers else None,
            )
            for side, count in self.totals.items()
        ]
        self.analyzer.add("node", "first", rows, 0)
        return self.analyzer.describe_failure()


def visit_with_bursts(random):
    """Load a page with a cold or a warm cache; on some pages, many assets are missing or fail."""
    bad = random.choice([1, 5, 30]) if random.random() < 0.1 else 0
    assets = bad + random.choice([0, 3, 30])
    return build_count(1), build_count(assets, *random.choice([(bad, 0), (0, bad)]))


@pytest.mark.parametrize("share", [10, 50])
@pytest.mark.parametrize("visits_per_report", [1, 50])
def test_version_with_4_percent_errors_fails(share, visits_per_report):
    for seed in range(10):
        site = Site(share, seed)

        assert site.run(1000, fail_at(0.04), fail_at(0), visits_per_report) == "errors"


@pytest.mark.parametrize("visits_per_report", [1, 50])
def test_version_that_lacks_one_of_ten_assets_fails(visits_per_report):
    def visit(_):
        return build_count(1), build_count(10, missing=1)

    assert Site(10).run(2000, visit, fail_at(0), visits_per_report) == "statuses"


@pytest.mark.slow
def test_bursts_of_failing_assets_abort_at_most_1_percent_of_good_versions():
    random, failures = Random(7), []
    for seed in range(200):
        site = Site(random.choice([1, 10, 50, 90]), seed)
        failures.append(site.run(600, *[visit_with_bursts] * 2, random.choice([1, 3, 20])))

    assert sum(map(bool, failures)) <= 2


def test_one_page_with_many_failing_assets_proves_nothing():
    site = Site(10)
    site.totals[Side.CANARY] = build_count(51, errors=25, missing=25)
    site.followers[Side.CANARY] = build_count(50, errors=25, missing=25)

    assert site.run(100, fail_at(0), fail_at(0)) == ""


def test_4_percent_errors_fail_a_sticky_version_by_its_new_users():
    assert Site(50, labels=STICKY).run(2000, fail_at(0.04), fail_at(0)) == "errors"


def test_errors_of_returning_sticky_users_have_a_wide_margin():
    def visit(random):
        return build_count(1), fail_at(0.03)(random)[1]

    site = Site(50, labels=STICKY)

    assert site.run(2000, visit, fail_at(0)) == ""
    assert site.run(200, lambda _: (RequestCount(), build_count(10, 10)), fail_at(0)) == "errors"


@pytest.mark.parametrize("is_node_old", [True, False], ids=["older node", "older level"])
def test_all_requests_of_a_sticky_service_keep_the_wide_margin(is_node_old):
    site = Site(50, labels=STICKY, reports_followers=not is_node_old)
    site.analyzer.compares_new_users = is_node_old

    assert site.run(2000, fail_at(0.03), fail_at(0)) == ""


def test_followers_count_once_in_the_totals():
    site = Site(50)

    site.run(100, fail_at(0), fail_at(0))

    total = site.analyzer.counter.total
    assert (total.canary, total.stable) == (site.totals[Side.CANARY], site.totals[Side.STABLE])
