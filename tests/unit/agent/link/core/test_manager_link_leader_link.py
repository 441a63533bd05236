"""A node asks for a relay only when its link to the leader seems broken."""

import pytest

from agent.link.core.manager_link import LeaderLink, LinkFailure

LEADER = "10.0.0.1:2377"


def fail(failure):
    return LeaderLink().start_attempt(LEADER).record_failure(failure)


@pytest.mark.parametrize(
    ("failure", "is_relayed_now", "is_next_relayed"),
    [
        (LinkFailure.NO_RESPONSE, True, False),
        (LinkFailure.INCONCLUSIVE, False, True),
        (LinkFailure.ERROR_RESPONSE, False, False),
    ],
)
def test_failure_decides_which_attempt_is_relayed(failure, is_relayed_now, is_next_relayed):
    link = fail(failure)

    assert link.is_relayed == is_relayed_now
    assert link.start_attempt(LEADER).is_relayed == is_next_relayed


def test_another_leader_is_tried_directly():
    assert not fail(LinkFailure.INCONCLUSIVE).start_attempt("10.0.0.2:2377").is_relayed


def test_session_clears_the_suspicion_but_keeps_a_relay():
    assert not fail(LinkFailure.INCONCLUSIVE).record_session().start_attempt(LEADER).is_relayed
    assert fail(LinkFailure.NO_RESPONSE).record_session().is_relayed
