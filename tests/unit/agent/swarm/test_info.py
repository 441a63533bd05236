"""The swarm in `docker info`."""

from __future__ import annotations

from agent.swarm.info import SwarmView
from agent.swarm.init import init
from api.types.swarm import SwarmInfo, SwarmInitRequest
from tests.fakes.manager_api import FakeAnswer
from tests.unit.agent.swarm.harness import Bed


async def test_info_tells_the_place_and_what_the_manager_knows(bed: Bed) -> None:
    view = SwarmView(bed.membership, bed.manager)
    assert ("inactive", SwarmInfo()) == (view.ping_state(), await view.info())

    await init(bed.env, SwarmInitRequest())
    bed.manager.answers[b"GET", b"/info"] = FakeAnswer(200, b'{"Nodes":3,"Managers":1}')
    found = await view.info()

    assert "active/manager" == view.ping_state()
    assert ("self", "10.0.0.9", "active", True) == (
        found.NodeID,
        found.NodeAddr,
        found.LocalNodeState,
        found.ControlAvailable,
    )
    assert (3, 1) == (found.Nodes, found.Managers)


async def test_info_shows_why_a_manager_cannot_tell(bed: Bed) -> None:
    """`docker info` must answer without a quorum: it is where people look first."""
    await init(bed.env, SwarmInitRequest())
    bed.manager.answers[b"GET", b"/info"] = FakeAnswer(500, b'{"message":"no leader"}')

    found = await SwarmView(bed.membership, bed.manager).info()

    assert ("active", "no leader") == (found.LocalNodeState, found.Error)


async def test_info_shows_what_keeps_the_manager_from_serving(bed: Bed) -> None:
    await init(bed.env, SwarmInitRequest())
    bed.manager.answers[b"GET", b"/info"] = FakeAnswer(200, b'{"Nodes":3}')
    bed.manager.answers[b"GET", b"/health/ready"] = FakeAnswer(503, b'{"message":"no leader"}')

    found = await SwarmView(bed.membership, bed.manager).info()

    assert (3, "no leader") == (found.Nodes, found.Error)
