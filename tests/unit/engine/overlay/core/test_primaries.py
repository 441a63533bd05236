"""A node's choice among the members of a replication group."""

import pytest

from engine.overlay.core.primaries import (
    DENIED_ROUNDS,
    ROUND_S,
    SILENT_ROUNDS,
    SUSPENDED_ROUNDS,
    PrimaryChoice,
    PrimaryTracker,
    RoleSample,
    follow_report,
)
from skep.api.types.data.replication import MemberRole
from skep.api.types.networking.overlay import OverlayGroup

GROUP = OverlayGroup(("a", "b", "c"), "a")
ROLES = {"P": MemberRole.PRIMARY, "S": MemberRole.STANDBY, "?": MemberRole.UNKNOWN}


@pytest.fixture
def tracker():
    return PrimaryTracker(follow_report(GROUP))


def advance(tracker, answers, rounds=1, reachable="abc", group=GROUP):
    """Repeat a round with a letter for each member, or `-` for silence; return the choice."""
    roles = {id_: ROLES[x] for id_, x in zip("abc", answers, strict=True) if x != "-"}
    for _ in range(rounds):
        tracker.advance(group, roles, set(reachable))
    return f"{tracker.choice.task_id} {tracker.choice.state}".strip()


@pytest.mark.parametrize("answers", ["?SS", "-SS", "---"])
def test_slow_probe_or_absent_daemon_keeps_the_primary(tracker, answers):
    assert advance(tracker, answers, 1000) == "a open"


def test_primary_that_answers_is_kept_although_others_have_withdrawn_it(tracker):
    assert advance(tracker, "PSS", 1000, reachable="") == "a open"


@pytest.mark.parametrize(("answers", "rounds"), [("SPS", 1), ("?PS", 1), ("-PS", SILENT_ROUNDS)])
def test_successor_replaces_a_demoted_frozen_or_dead_primary(tracker, answers, rounds):
    assert advance(tracker, answers, rounds) == "b open"
    assert not tracker.choice.keeps_connections("a")


def test_second_claim_takes_no_clients(tracker):
    advance(tracker, "?PS")

    assert advance(tracker, "PPS", 1000) == "b open"


def test_two_new_claims_get_no_clients():
    assert advance(PrimaryTracker(PrimaryChoice()), "-PP", 1000) == "closed"


def test_lasting_denial_refuses_at_once_and_resets_later(tracker):
    assert advance(tracker, "SSS") == "a suspended"
    assert advance(tracker, "SSS", DENIED_ROUNDS) == "a closed"


def test_single_failed_probe_before_a_slow_one_resets_nothing(tracker):
    sample = RoleSample(MemberRole.STANDBY, 0)
    for number in range(round(11 / ROUND_S)):
        tracker.advance(GROUP, {"a": sample.get_role(number * ROUND_S)}, {"a"})
        assert tracker.choice.keeps_connections("a")

    assert advance(tracker, "PSS") == "a open"


def test_lost_primary_keeps_its_connections_through_a_short_outage(tracker):
    assert advance(tracker, "-SS", SUSPENDED_ROUNDS, reachable="bc") == "a suspended"
    assert advance(tracker, "-SS", SILENT_ROUNDS, reachable="bc") == "a closed"
    assert advance(tracker, "-SS") == "a open"


def test_outdated_report_never_undoes_a_denial_even_after_a_restart(tracker):
    advance(tracker, "SSS")

    assert advance(PrimaryTracker(tracker.choice), "-SS", 1000) == "a closed"


def test_report_stands_in_for_a_primary_whose_daemon_is_away():
    assert advance(PrimaryTracker(PrimaryChoice()), "-SS", SILENT_ROUNDS) == "a open"


def test_removed_primary_is_forgotten(tracker):
    assert advance(tracker, "PSS", group=OverlayGroup(("b", "c"))) == "closed"
