"""Errors and latency are judged against a service's own past."""

import pytest

from bench.managers.traffic_simulation import DAY_S, WEEK_S, Profile, iter_findings
from manager.monitoring.anomalies.core.detector import MAX_SILENCE_S
from manager.monitoring.anomalies.core.judge import ServiceJudge
from tests.unit.manager.monitoring.anomalies.core.samples import count


class Service:
    """A judge that gets one report in each period, and the starts and ends of its problems."""

    def __init__(self, past=()):
        self.judge, self.now_s, self.events, self.problems = ServiceJudge(past, 0), 0, [], set()

    def serve(self, duration_s, report=None, period_s=5, is_restart=False):
        judges = {"errors": self.judge.errors, "slow": self.judge.latency}
        for _ in range(duration_s // period_s):
            self.now_s += period_s
            if report is not None:
                self.judge.add(report, self.now_s)
            if is_restart and (burst := self.judge.errors.detector.burst):
                burst.is_restart = True
            self.judge.decide(self.now_s)
            problems = {name for name, judge in judges.items() if judge.detector.problem}
            self.events += [f"+{name}" for name in problems - self.problems]
            self.events += [f"-{name}" for name in self.problems - problems]
            self.problems = problems
        return self.problems


@pytest.fixture
def web():
    service = Service()
    service.serve(600, count())
    return service


@pytest.mark.parametrize("gateways", [1, 3])
def test_fifth_of_twenty_requests_a_second_is_found_within_14_seconds(gateways):
    profile = Profile(20, gateways, error_rate=0, is_steady=True)
    for seed in range(30):
        fault_s = 60 + seed / 6
        ((found_s, kind),) = iter_findings(profile, seed, 120, fault_s)
        assert (kind, 0 < found_s - fault_s <= 14) == ("errors", True)


@pytest.mark.slow
def test_noisy_service_has_at_most_one_false_finding_in_a_week():
    # `python -m bench.managers.anomalies` simulates more weeks, and other services.
    assert len([*iter_findings(Profile(), 1, WEEK_S)]) <= 1


def test_noisy_service_is_still_found_when_it_fails():
    times_s = [time_s for time_s, _ in iter_findings(Profile(), 0, 7500, fault_s=7200)]

    assert 7200 < times_s[-1] <= 7290


def test_single_bad_report_is_no_problem(web):
    web.serve(5, count(errors=100))
    web.serve(60, count())

    assert web.events == []


def test_restart_gets_half_a_minute(web):
    assert web.serve(25, count(errors=100), is_restart=True) == set()
    assert web.serve(10, count(errors=100), is_restart=True) == {"errors"}


@pytest.mark.parametrize("errors", [7, 20, 100])
def test_service_that_fails_from_its_first_request_never_becomes_normal(errors):
    service = Service()

    service.serve(60, count(errors=errors))
    service.serve(3 * DAY_S, count(errors=errors), period_s=60)

    assert service.events == ["+errors"]


def test_slow_decline_does_not_become_normal(web):
    for errors in range(1, 13):
        web.serve(DAY_S, count(errors=errors), period_s=60)

    assert web.problems == {"errors"}


def test_same_error_rate_is_a_problem_only_for_the_service_with_a_clean_past(web):
    flaky = Service()
    flaky.serve(600, count(errors=2))

    assert web.serve(120, count(errors=4)) == {"errors"}
    assert flaky.serve(120, count(errors=4)) == set()


def test_quiet_service_is_found_after_five_failures_in_a_row():
    service = Service()

    assert service.serve(4 * 600, count(1, 1), period_s=600) == set()
    assert service.serve(600, count(1, 1), period_s=600) == {"errors"}


def test_failures_without_later_requests_are_a_problem_until_a_long_silence():
    service = Service()
    service.serve(5, count(6, 6))

    assert service.serve(15) == {"errors"}
    assert service.serve(3600, period_s=60) == {"errors"}
    assert service.serve(int(MAX_SILENCE_S), period_s=60) == set()


def test_problem_ends_after_half_a_minute_below_half_the_limit(web):
    web.serve(60, count(errors=20))

    assert web.serve(300, count(200, errors=3)) == {"errors"}
    assert web.serve(25, count()) == {"errors"}
    assert web.serve(5, count()) == set()


def test_short_pauses_do_not_end_a_problem(web):
    for _ in range(30):
        web.serve(60, count(errors=20))
        web.serve(25, count())

    assert web.events == ["+errors"]


def test_each_repaired_fault_ends_and_the_next_has_its_own_start(web):
    for _ in range(5):
        start_s = web.now_s
        assert web.serve(60, count(errors=20)) == {"errors"}
        assert web.judge.errors.detector.problem.start_s > start_s
        assert web.serve(35, count()) == set()


def test_frequent_short_bursts_add_up_to_a_problem(web):
    for _ in range(30):
        web.serve(5, count(errors=100))
        web.serve(20, count())

    assert web.events == ["+errors"]


def test_slow_responses_begin_and_end(web):
    assert web.serve(15, count(slow=30)) == set()
    assert web.serve(15, count(slow=30)) == {"slow"}
    assert web.serve(35, count()) == set()


def test_requests_whose_clients_give_up_are_slow(web):
    assert web.serve(30, count(0, abandoned=20)) == {"slow"}


def test_service_that_was_always_slow_is_normal():
    assert Service().serve(600, count(slow=50)) == set()


def test_latency_becomes_normal_only_after_as_long_as_its_past(web):
    web.serve(2 * DAY_S, count(), period_s=60)

    assert web.serve(DAY_S, count(slow=50), period_s=60) == {"slow"}
    assert web.serve(DAY_S + 600, count(slow=50), period_s=60) == set()


@pytest.mark.parametrize(
    ("kind", "bad"), [("errors", count(errors=20)), ("latency", count(slow=50))]
)
def test_new_leader_finds_an_ongoing_problem_and_its_start(kind, bad):
    service = Service([(end_s, count() if end_s < -3000 else bad) for end_s in range(-9000, 0, 30)])
    judge = getattr(service.judge, kind)

    service.serve(30, bad)

    assert service.judge.estimate_start_s(judge, judge.detector.problem) == -3000


def test_new_leader_knows_a_service_only_after_enough_requests():
    service = Service()
    service.serve(60, count(1))
    assert not service.judge.errors.detector.is_known

    service.serve(15, count())

    assert service.judge.errors.detector.is_known
