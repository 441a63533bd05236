"""Unlock a manager."""

from __future__ import annotations

import pytest

from agent.core.addresses import NodeAddresses
from agent.core.node_state import initial_state
from agent.core.swarm_status import ManagerPhase
from agent.ports.manager_process import ManagerReady
from agent.swarm.bootstrap import Resume
from agent.swarm.init import init
from agent.swarm.leave import Refused, leave
from agent.swarm.unlock import unlock
from api.swarm_errors import LeaveLocked, NotManager, SwarmNotLocked
from api.types.swarm import SwarmInitRequest, SwarmUnlockRequest
from tests.fakes.manager_api import FakeAnswer
from tests.unit.agent.swarm.harness import SELF, Bed

UNLOCK = (b"POST", b"/swarm/unlock")


async def locked(bed: Bed) -> None:
    """Let the node be a manager that waits for its key after a restart."""
    bed.launcher.words = [ManagerReady("self", locked=True)]
    bed.certificates.is_locked = True
    bed.file.has_log = True
    state = initial_state(NodeAddresses("0.0.0.0:2377", SELF, "", "10.0.0.9"))
    bed.membership.node = await bed.env.new_node(state)
    bed.membership.node.start(Resume())
    await bed.membership.node.wait_ready()


async def test_a_locked_manager_is_unlocked_by_its_key(bed: Bed) -> None:
    await locked(bed)
    with pytest.raises(LeaveLocked):
        await leave(bed.env, force=False)

    await unlock(bed.env, SwarmUnlockRequest("right"))

    assert ManagerPhase.SERVING is bed.status.manager
    assert b'{"UnlockKey":"right"}' == bed.manager.asked[-1].body


async def test_a_wrong_key_leaves_it_locked(bed: Bed) -> None:
    await locked(bed)
    bed.manager.answers[UNLOCK] = FakeAnswer(401, b'{"message":"invalid key"}')

    with pytest.raises(Refused, match="invalid key"):
        await unlock(bed.env, SwarmUnlockRequest("wrong"))

    assert ManagerPhase.LOCKED is bed.status.manager


async def test_there_must_be_something_to_unlock(bed: Bed) -> None:
    with pytest.raises(NotManager):
        await unlock(bed.env, SwarmUnlockRequest("right"))

    await init(bed.env, SwarmInitRequest())
    with pytest.raises(SwarmNotLocked):
        await unlock(bed.env, SwarmUnlockRequest("right"))
