"""Unlock a manager."""

from __future__ import annotations

import pytest

from agent.host.core.addresses import NodeAddresses
from agent.swarm.bootstrap import ResumeSwarm
from agent.swarm.core.node_state import initial_state
from agent.swarm.core.swarm_status import ManagerPhase
from agent.swarm.init import init
from agent.swarm.leave import ManagerErrorResponse, leave
from agent.swarm.ports.manager import ManagerReady
from agent.swarm.unlock import unlock
from skep.api.swarm_errors import CannotLeaveWhileLocked, NotManager, SwarmNotLocked
from skep.api.types.swarm import SwarmInitRequest, SwarmUnlockRequest
from tests.fakes.manager_api import FakeManagerResponse
from tests.unit.agent.swarm.harness import SELF, SwarmHarness

UNLOCK = (b"POST", b"/swarm/unlock")


async def start_locked(harness: SwarmHarness) -> None:
    """Start the node as a manager that waits for its unlock key after a restart."""
    harness.launcher.outcomes = [ManagerReady("self", locked=True)]
    harness.certificates.is_locked = True
    harness.file.has_log = True
    state = initial_state(NodeAddresses("0.0.0.0:2377", SELF, "", "10.0.0.9"))
    harness.membership.node = await harness.env.new_node(state)
    harness.membership.node.start(ResumeSwarm())
    await harness.membership.node.wait_ready()


async def test_a_locked_manager_is_unlocked_by_its_key(harness: SwarmHarness) -> None:
    await start_locked(harness)
    with pytest.raises(CannotLeaveWhileLocked):
        await leave(harness.env, force=False)

    await unlock(harness.env, SwarmUnlockRequest("right"))

    assert ManagerPhase.SERVING is harness.status.manager
    assert harness.manager.requests[-1].body == b'{"UnlockKey":"right"}'


async def test_wrong_key_leaves_manager_locked(harness: SwarmHarness) -> None:
    await start_locked(harness)
    harness.manager.responses[UNLOCK] = FakeManagerResponse(401, b'{"message":"invalid key"}')

    with pytest.raises(ManagerErrorResponse, match="invalid key"):
        await unlock(harness.env, SwarmUnlockRequest("wrong"))

    assert ManagerPhase.LOCKED is harness.status.manager


async def test_unlock_without_locked_manager_is_refused(harness: SwarmHarness) -> None:
    with pytest.raises(NotManager):
        await unlock(harness.env, SwarmUnlockRequest("right"))

    await init(harness.env, SwarmInitRequest())
    with pytest.raises(SwarmNotLocked):
        await unlock(harness.env, SwarmUnlockRequest("right"))
