"""Leave a swarm."""

from __future__ import annotations

import asyncio

import msgspec
import pytest

from agent.swarm.core.swarm_status import ManagerPhase, SwarmStatus
from agent.swarm.init import init
from agent.swarm.join import join
from agent.swarm.leave import ManagerErrorResponse, leave
from skep.api.errors import Unavailable, Unsupported
from skep.api.swarm_errors import CutOffManagerLeaves, NotInSwarm
from skep.api.types.nodes import NodeRole
from skep.api.types.swarm import DEMOTED_HEADER, SwarmInitRequest
from tests.fakes.manager_api import FakeManagerResponse
from tests.unit.agent.swarm.harness import JOIN, SwarmHarness

LEAVE = (b"POST", b"/swarm/leave?force=0")


async def test_leave_outside_swarm_is_refused(harness: SwarmHarness) -> None:
    with pytest.raises(NotInSwarm):
        await leave(harness.env, force=True)


async def test_worker_leave_removes_state_and_tasks(harness: SwarmHarness) -> None:
    harness.joining_as(NodeRole.WORKER)
    await join(harness.env, JOIN)

    await leave(harness.env, force=False)

    assert harness.status == SwarmStatus()
    assert harness.file.state is None
    assert harness.removed == ["self"]
    assert harness.leader.leave_count == 1


async def test_worker_leaves_although_no_manager_learns_of_it(harness: SwarmHarness) -> None:
    harness.joining_as(NodeRole.WORKER)
    await join(harness.env, JOIN)
    harness.leader.heartbeat_error = Unsupported("an older leader")

    await leave(harness.env, force=False)

    assert (harness.status, harness.leader.leave_count) == (SwarmStatus(), 0)


async def test_last_manager_needs_force_to_leave(harness: SwarmHarness) -> None:
    await init(harness.env, SwarmInitRequest())
    harness.manager.responses[LEAVE] = FakeManagerResponse(503, b'{"message":"the last one"}')

    with pytest.raises(ManagerErrorResponse, match="the last one") as caught:
        await leave(harness.env, force=False)
    assert caught.value.http == 503
    assert ManagerPhase.SERVING is harness.status.manager

    await leave(harness.env, force=True)
    assert harness.status == SwarmStatus()


async def test_unavailable_manager_needs_force_to_leave(harness: SwarmHarness) -> None:
    await init(harness.env, SwarmInitRequest())
    harness.launcher.launched[0][1].exit(1)
    assert harness.membership.node is not None
    await harness.membership.node.wait_until(lambda status: status.manager is ManagerPhase.STARTING)

    with pytest.raises(CutOffManagerLeaves):
        await leave(harness.env, force=False)


async def start_leave_while_cut_off(harness: SwarmHarness) -> asyncio.Task[None]:
    await init(harness.env, SwarmInitRequest())
    refusal = msgspec.json.encode({"message": CutOffManagerLeaves().message})
    harness.manager.responses[LEAVE] = FakeManagerResponse(503, refusal)
    leaving = asyncio.create_task(leave(harness.env, force=False))
    for _ in range(20):
        await asyncio.sleep(0)
    return leaving


async def test_manager_that_has_not_heard_of_its_demotion_yet_leaves(harness: SwarmHarness) -> None:
    leaving = await start_leave_while_cut_off(harness)

    harness.certificates.install(NodeRole.WORKER)
    await leaving

    assert harness.status == SwarmStatus()


async def test_manager_that_stays_cut_off_needs_force_to_leave(harness: SwarmHarness) -> None:
    leaving = await start_leave_while_cut_off(harness)

    harness.env.clock.advance(5)

    with pytest.raises(ManagerErrorResponse, match="may lose the consensus"):
        await leaving
    assert harness.status.manager is ManagerPhase.SERVING


@pytest.mark.parametrize(("headers", "keeps_state"), [((), True), ((DEMOTED_HEADER,), False)])
async def test_manager_keeps_its_state_unless_the_others_have_removed_it(
    harness: SwarmHarness, headers, keeps_state
) -> None:
    await init(harness.env, SwarmInitRequest())
    harness.file.has_log = True
    response = FakeManagerResponse(200, b"", headers=headers)
    harness.manager.responses[b"POST", b"/swarm/leave?force=1"] = response

    await leave(harness.env, force=True)

    assert (harness.file.history[-2:] == ["back up", "clear"]) == keeps_state


async def test_manager_keeps_no_state_if_its_demotion_overtakes_the_response(
    harness: SwarmHarness, monkeypatch
) -> None:
    await init(harness.env, SwarmInitRequest())
    harness.file.has_log = True

    async def demote_and_exit(*_arguments):
        harness.certificates.install(NodeRole.WORKER)
        raise Unavailable("the local manager exited before it responded")

    monkeypatch.setattr("agent.swarm.leave.fetch", demote_and_exit)

    await leave(harness.env, force=True)

    assert "back up" not in harness.file.history
