"""Join a swarm: whole, or as if it had not been asked for."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from agent.core.addresses import Interface
from agent.core.swarm_status import ManagerPhase, SwarmStatus
from agent.swarm.join import join
from api.errors import InvalidArgument
from api.swarm_errors import InvalidJoinToken, JoinTimedOut
from api.types.nodes import NodeRole
from api.types.swarm import SwarmJoinRequest
from tests.fakes.dispatchers import news
from tests.unit.agent.swarm.harness import JOIN, SELF, Bed


@pytest.mark.parametrize("role", [NodeRole.WORKER, NodeRole.MANAGER])
async def test_join_returns_when_the_node_is_what_the_token_makes_it(
    bed: Bed, role: NodeRole
) -> None:
    """The CLI asks `docker info` next, and says as what the node joined."""
    bed.joining_as(role)

    await join(bed.env, JOIN)

    assert role is bed.status.role
    assert (role is NodeRole.MANAGER) is (bed.status.manager is ManagerPhase.SERVING)


async def test_a_join_advertises_the_address_that_reaches_the_managers(bed: Bed) -> None:
    """`docker swarm join` as `init` prints it works on a machine with several addresses."""
    bed.interfaces.append(Interface("eth1", (ip_address("192.0.2.9"),)))
    bed.source = "10.0.0.9"
    bed.joining_as(NodeRole.WORKER)

    await join(bed.env, JOIN)

    assert bed.file.state is not None
    assert SELF == bed.file.state.advertise


async def test_a_refused_join_leaves_nothing(bed: Bed) -> None:
    bed.joining_as(NodeRole.WORKER)
    bed.certificates.granted = [InvalidJoinToken()]

    with pytest.raises(InvalidJoinToken):
        await join(bed.env, JOIN)

    assert SwarmStatus() == bed.status
    assert bed.file.state is None


async def test_a_join_that_takes_long_goes_on_without_its_client(bed: Bed) -> None:
    bed.joining_as(NodeRole.WORKER)
    env = replace(bed.env, join_timeout_s=0.01, new_node=bed.new_node_without_session)

    with pytest.raises(JoinTimedOut):
        await join(env, JOIN)

    assert (True, False) == (bed.status.in_swarm, bed.status.has_session)
    bed.leader.messages.put_nowait(news())
    assert bed.membership.node is not None
    await bed.membership.node.wait_ready()


@pytest.mark.parametrize(
    ("request_", "words"),
    [
        (SwarmJoinRequest(), "at least 1 RemoteAddr is required to join"),
        (
            SwarmJoinRequest(RemoteAddrs=["10.0.0.1"], Availability="lazy"),
            'invalid Availability: "lazy"',
        ),
        (SwarmJoinRequest(RemoteAddrs=["10.0.0.1:x"]), "invalid port"),
    ],
)
async def test_a_senseless_join_starts_nothing(
    bed: Bed, request_: SwarmJoinRequest, words: str
) -> None:
    with pytest.raises(InvalidArgument, match=words):
        await join(bed.env, request_)

    assert [] == bed.file.history
