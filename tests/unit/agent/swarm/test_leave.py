"""Leave a swarm."""

from __future__ import annotations

import pytest

from agent.core.swarm_status import ManagerPhase, SwarmStatus
from agent.swarm.init import init
from agent.swarm.join import join
from agent.swarm.leave import Refused, leave
from api.swarm_errors import CutOffManagerLeaves, NotInSwarm
from api.types.nodes import NodeRole
from api.types.swarm import SwarmInitRequest
from tests.fakes.manager_api import FakeAnswer
from tests.unit.agent.swarm.harness import JOIN, Bed

LEAVE = (b"POST", b"/swarm/leave?force=0")


async def test_leaving_needs_a_swarm(bed: Bed) -> None:
    with pytest.raises(NotInSwarm):
        await leave(bed.env, force=True)


async def test_a_worker_leaves_and_nothing_stays(bed: Bed) -> None:
    bed.joining_as(NodeRole.WORKER)
    await join(bed.env, JOIN)

    await leave(bed.env, force=False)

    assert SwarmStatus() == bed.status
    assert bed.file.state is None
    assert ["self"] == bed.removed


async def test_a_manager_leaves_by_force_only_and_says_what_would_be_lost(bed: Bed) -> None:
    await init(bed.env, SwarmInitRequest())
    bed.manager.answers[LEAVE] = FakeAnswer(503, b'{"message":"the last one"}')

    with pytest.raises(Refused, match="the last one") as caught:
        await leave(bed.env, force=False)
    assert 503 == caught.value.http
    assert ManagerPhase.SERVING is bed.status.manager

    await leave(bed.env, force=True)
    assert SwarmStatus() == bed.status


async def test_a_manager_that_does_not_serve_leaves_by_force_only(bed: Bed) -> None:
    await init(bed.env, SwarmInitRequest())
    bed.launcher.launched[0][1].end(1)
    assert bed.membership.node is not None
    await bed.membership.node.changed(lambda status: status.manager is ManagerPhase.STARTING)

    with pytest.raises(CutOffManagerLeaves):
        await leave(bed.env, force=False)
