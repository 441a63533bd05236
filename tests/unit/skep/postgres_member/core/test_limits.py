"""The primary restarts first, and each member only while the group is whole."""

from dataclasses import replace

import pytest

from skep.postgres_member.core.formation import MemberReport
from skep.postgres_member.core.limits import is_restart_due

LIMITS = {"max_connections": 50}
DONE = {"exceeds_limits": False}


@pytest.mark.parametrize(
    ("changes", "due"),
    [
        ({}, [2]),
        ({2: DONE}, [1]),
        ({1: DONE, 2: DONE}, [3]),
        ({1: DONE, 2: DONE, 3: DONE}, []),
        ({3: {"limits": {"max_connections": 100}}}, []),  # the update has yet to replace it
        ({3: {"limits": {}, **DONE}}, []),  # a member of an older release
        ({1: {"is_synced": False, **DONE}, 2: DONE}, []),
        ({2: {"is_primary": False}}, []),
        ({1: {"is_primary": True}}, []),
        ({3: None}, []),
    ],
)
def test_members_take_turns(changes, due):
    members = [
        replace(
            MemberReport(
                n, is_primary=n == 2, is_synced=n != 2, limits=LIMITS, exceeds_limits=True
            ),
            **change,
        )
        for n in (1, 2, 3)
        if (change := changes.get(n, {})) is not None
    ]

    assert [m.slot for m in members if is_restart_due(m, [p for p in members if p is not m])] == due
