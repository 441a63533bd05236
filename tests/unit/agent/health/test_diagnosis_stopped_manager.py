"""A node names its manager's failure, so that `skep status` has an answer there."""

import pytest

from agent.health.diagnosis import describe_stopped_manager
from agent.swarm.core.swarm_status import ManagerPhase, SwarmStatus
from skep.api.remedies import NodeFault
from skep.api.types.nodes import NodeRole


@pytest.mark.parametrize(
    ("phase", "error", "is_reported"),
    [
        (ManagerPhase.STARTING, "the disk is full", True),
        (ManagerPhase.STARTING, "", False),
        (ManagerPhase.LOCKED, "no key", False),
    ],
)
def test_only_a_manager_that_has_failed_is_an_error(phase, error, is_reported):
    problems = describe_stopped_manager(SwarmStatus(in_swarm=True, manager=phase, error=error), "")

    assert [p.is_error and p.message.endswith(error) for p in problems] == [True] * is_reported


def test_damaged_manager_is_reported_while_it_is_locked_again():
    status = SwarmStatus(
        in_swarm=True,
        role=NodeRole.MANAGER,
        manager=ManagerPhase.LOCKED,
        error="raft.db is damaged",
        fault=NodeFault.MANAGER_STATE,
    )

    assert [p.remedy for p in describe_stopped_manager(status, "Demote it")] == ["Demote it"]
