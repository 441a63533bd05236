"""The swarm in `docker info`."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

import pytest

from agent.swarm.info import SLOW_LEADER_MESSAGE, SwarmView
from agent.swarm.init import init
from skep.api.types.swarm import SwarmInfo, SwarmInitRequest
from tests.fakes.manager_api import FakeManagerResponse
from tests.unit.agent.swarm.harness import SwarmHarness


async def test_info_combines_node_status_and_manager_info(harness: SwarmHarness) -> None:
    view = SwarmView(harness.membership, harness.manager)
    assert (view.ping_state(), await view.info()) == ("inactive", SwarmInfo())

    await init(harness.env, SwarmInitRequest())
    harness.manager.responses[b"GET", b"/info"] = FakeManagerResponse(
        200, b'{"Nodes":3,"Managers":1}'
    )
    info = await view.info()

    assert view.ping_state() == "active/manager"
    assert (
        info.NodeID,
        info.NodeAddr,
        info.LocalNodeState,
        info.ControlAvailable,
    ) == ("self", "10.0.0.9", "active", True)
    assert (info.Nodes, info.Managers) == (3, 1)


async def test_info_shows_manager_error(harness: SwarmHarness) -> None:
    """`docker info` must work without a quorum: it is where people look first."""
    await init(harness.env, SwarmInitRequest())
    harness.manager.responses[b"GET", b"/info"] = FakeManagerResponse(
        500, b'{"message":"no leader"}'
    )

    info = await SwarmView(harness.membership, harness.manager).info()

    assert (info.LocalNodeState, info.Error) == ("active", "no leader")


async def test_info_shows_why_manager_is_not_ready(harness: SwarmHarness) -> None:
    await init(harness.env, SwarmInitRequest())
    harness.manager.responses[b"GET", b"/info"] = FakeManagerResponse(200, b'{"Nodes":3}')
    harness.manager.responses[b"GET", b"/health/ready"] = FakeManagerResponse(
        503, b'{"message":"no leader"}'
    )

    info = await SwarmView(harness.membership, harness.manager).info()

    assert (info.Nodes, info.Error) == (3, "no leader")


@pytest.mark.parametrize(
    ("body", "error"), [(b"{}", SLOW_LEADER_MESSAGE), (b'{"Error":"no leader"}', "no leader")]
)
async def test_info_tells_a_slow_leader_from_a_missing_one(
    harness: SwarmHarness, monkeypatch: pytest.MonkeyPatch, body: bytes, error: str
) -> None:
    @asynccontextmanager
    async def send(request):
        if request.target == b"/health/ready":
            await asyncio.Event().wait()
        yield FakeManagerResponse(200, body)

    await init(harness.env, SwarmInitRequest())
    monkeypatch.setattr(harness.manager, "send", send)
    monkeypatch.setattr("agent.swarm.info._LEADER_TIMEOUT_S", 0)

    assert (await SwarmView(harness.membership, harness.manager).info()).Error == error
