"""When member 2 may succeed member 1."""

import pytest

from skep.postgres_member.core.fence import LogEnd, may_promote

OWN, AHEAD = LogEnd((5, 100)), LogEnd((5, 101))
ATTACHED = LogEnd((5, 100), sources=(1,))
STOPPED, COMMITTING = LogEnd(), LogEnd((5, 100), may_commit=True)

CASES = {
    "other voter is detached": ((2, 3), None, OWN, True),
    "other voter is ahead": ((2, 3), None, AHEAD, False),
    "other voter is silent": ((2, 3), None, None, False),
    "other voter has no server": ((2, 3), None, STOPPED, False),
    "other voter is on an abandoned timeline": ((2, 3), None, LogEnd((4, 900)), True),
    "other voter may confirm for a silent primary": ((2, 3), None, ATTACHED, False),
    "other voter confirms for a running primary": ((2, 3), COMMITTING, ATTACHED, False),
    "switchover": ((2, 3), STOPPED, ATTACHED, True),
    "switchover to a candidate that is behind": ((2, 3), STOPPED, AHEAD, False),
    "only voter": ((2,), None, None, True),
    "no voter, and a silent primary": ((), None, OWN, False),
    "no voter, and a stopped primary": ((), STOPPED, OWN, False),
    "former primary has no more": ((2, 3), OWN, None, True),
    "former primary has more": ((2, 3), AHEAD, None, False),
}


@pytest.mark.parametrize(("voters", "former", "third", "expected"), CASES.values(), ids=CASES)
def test_promotion_needs_proof_of_every_commit(voters, former, third, expected):
    assert may_promote(2, 1, voters, {1: former, 2: OWN, 3: third}.get) == expected
