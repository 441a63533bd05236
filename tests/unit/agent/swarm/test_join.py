"""`docker swarm join` either succeeds or leaves no state behind."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from agent.host.core.addresses import Interface
from agent.swarm.core.swarm_status import ManagerPhase, SwarmStatus
from agent.swarm.join import join
from skep.api.errors import InvalidArgument
from skep.api.swarm_errors import InvalidJoinToken, JoinTimedOut
from skep.api.types.nodes import NodeRole
from skep.api.types.swarm import SwarmJoinRequest
from tests.fakes.dispatchers import session_message
from tests.unit.agent.swarm.harness import JOIN, SELF, SwarmHarness


@pytest.mark.parametrize("role", [NodeRole.WORKER, NodeRole.MANAGER])
async def test_join_returns_once_node_has_role_of_token(
    harness: SwarmHarness, role: NodeRole
) -> None:
    """The CLI calls `docker info` next, to print the role with which the node joined."""
    harness.joining_as(role)

    await join(harness.env, JOIN)

    assert role is harness.status.role
    assert (role is NodeRole.MANAGER) is (harness.status.manager is ManagerPhase.SERVING)


async def test_a_join_advertises_the_address_that_reaches_the_managers(
    harness: SwarmHarness,
) -> None:
    """The join command that `init` prints must work on a machine with several addresses."""
    harness.interfaces.append(Interface("eth1", (ip_address("192.0.2.9"),)))
    harness.source = "10.0.0.9"
    harness.joining_as(NodeRole.WORKER)

    await join(harness.env, JOIN)

    assert harness.file.state is not None
    assert harness.file.state.advertise == SELF


async def test_refused_join_leaves_no_state(harness: SwarmHarness) -> None:
    harness.joining_as(NodeRole.WORKER)
    harness.certificates.granted = [InvalidJoinToken()]

    with pytest.raises(InvalidJoinToken):
        await join(harness.env, JOIN)

    assert harness.status == SwarmStatus()
    assert harness.file.state is None


async def test_timed_out_join_continues_in_background(harness: SwarmHarness) -> None:
    harness.joining_as(NodeRole.WORKER)
    env = replace(harness.env, join_timeout_s=0.01, new_node=harness.new_node_without_session)

    with pytest.raises(JoinTimedOut):
        await join(env, JOIN)

    assert (harness.status.in_swarm, harness.status.has_session) == (True, False)
    harness.leader.messages.put_nowait(session_message())
    assert harness.membership.node is not None
    await harness.membership.node.wait_ready()


@pytest.mark.parametrize(
    ("request_", "message"),
    [
        (SwarmJoinRequest(), "at least 1 RemoteAddr is required to join"),
        (
            SwarmJoinRequest(RemoteAddrs=["10.0.0.1"], Availability="lazy"),
            'invalid Availability: "lazy"',
        ),
        (SwarmJoinRequest(RemoteAddrs=["10.0.0.1:x"]), "invalid port"),
    ],
)
async def test_invalid_join_request_starts_nothing(
    harness: SwarmHarness, request_: SwarmJoinRequest, message: str
) -> None:
    with pytest.raises(InvalidArgument, match=message):
        await join(harness.env, request_)

    assert harness.file.history == []
