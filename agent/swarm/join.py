"""Join an existing swarm with the role that the token grants."""

from __future__ import annotations

import asyncio

from agent.core.addresses import choose_addresses, parse_remote
from agent.core.node_state import PendingJoin, initial_state
from agent.swarm.bootstrap import Join
from agent.swarm.env import SwarmEnv
from agent.swarm.leave import forget
from api.errors import InvalidArgument
from api.swarm_errors import AlreadyInSwarm, JoinTimedOut
from api.types.nodes import NodeAvailability
from api.types.swarm import SwarmJoinRequest


async def join(env: SwarmEnv, request: SwarmJoinRequest) -> None:
    """Join; return once this node is a member and, if it is a manager, serves.

    Errors:  AlreadyInSwarm, BadAddress and others, InvalidArgument, and the managers' refusals:
             nothing is left then. JoinTimedOut: the join continues.
    """
    async with env.membership.lock:
        if env.membership.node is not None:
            raise AlreadyInSwarm
        _check(request)
        remotes = tuple(map(parse_remote, request.RemoteAddrs))
        machine = await env.machine()
        advertise = request.AdvertiseAddr
        if not advertise and not machine.default_advertise:
            # If there are several addresses, the managers can surely reach the one that connects to
            # them.
            advertise = await env.source_towards(remotes)
        addresses = choose_addresses(machine, request.ListenAddr, advertise, request.DataPathAddr)
        await env.file.claim()
        state = initial_state(
            addresses,
            PendingJoin(
                remotes=remotes, token=request.JoinToken, availability=request.Availability.lower()
            ),
        )
        await env.file.save(state)
        node = await env.new_node(state)
        env.membership.error = ""
        env.membership.node = node
        node.start(Join())
        try:
            async with asyncio.timeout(env.join_timeout_s):
                await node.wait_ready()
        except TimeoutError as error:
            raise JoinTimedOut(node.not_ready_reason) from error
        except BaseException:
            await forget(env, node)
            raise


def _check(request: SwarmJoinRequest) -> None:
    if not request.RemoteAddrs:
        raise InvalidArgument("at least 1 RemoteAddr is required to join")
    if request.Availability and request.Availability.lower() not in set(NodeAvailability):
        raise InvalidArgument(f'invalid Availability: "{request.Availability}"')
