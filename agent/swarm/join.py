"""`docker swarm join`: join an existing swarm with the role that the token grants."""

from __future__ import annotations

import asyncio

from agent.core.address_change import find_sources
from agent.core.addresses import choose_addresses, parse_remote_address, split_host_port
from agent.core.node_state import PendingJoin, SavedNodeState, initial_state
from agent.ports.manager_process import ManagerArguments
from agent.swarm.bootstrap import JoinSwarm
from agent.swarm.env import SwarmEnv
from agent.swarm.leave import discard_node
from agent.swarm.nat_check import check_not_behind_nat
from skep.api.errors import InvalidArgument
from skep.api.swarm_errors import AlreadyInSwarm, JoinTimedOut
from skep.api.types.nodes import NodeAvailability
from skep.api.types.swarm import SwarmJoinRequest
from skep.process import linux


async def join(env: SwarmEnv, request: SwarmJoinRequest) -> None:
    """Join a swarm. Return once this node is a member and, as a manager, is ready to serve.

    Errors:  AlreadyInSwarm, BadAddress, BehindNat, InvalidArgument, or a rejection by the
             managers, all of which leave no state behind; JoinTimedOut, after which the join
             continues in the background.
    """
    async with env.membership.lock:
        if env.membership.node is not None:
            raise AlreadyInSwarm
        _validate(request)
        remotes = tuple(map(parse_remote_address, request.RemoteAddrs))
        host_interfaces = await env.host_interfaces()
        advertise, source = request.AdvertiseAddr, await env.find_source_address(remotes)
        if not advertise and not host_interfaces.default_advertise:
            # Advertise the source address of the route to the managers: they can most likely
            # reach it.
            advertise = source
        addresses = choose_addresses(
            host_interfaces, request.ListenAddr, advertise, request.DataPathAddr, source
        )
        sources = find_sources(
            host_interfaces,
            addresses,
            request.ListenAddr,
            request.AdvertiseAddr,
            request.DataPathAddr,
        )
        await env.file.clear_leftovers()
        state = initial_state(
            addresses,
            PendingJoin(
                remotes=remotes, token=request.JoinToken, availability=request.Availability.lower()
            ),
            sources,
        )
        arguments = ManagerArguments(
            state_dir=env.file.directory,
            listen=state.listen,
            advertise=state.advertise,
            join=remotes,
        )
        # The role is unknown until the certificate arrives, so prestart a manager just in case.
        async with env.launch_early(arguments):
            if sources.is_automatic and not request.DataPathAddr:
                chosen, _ = split_host_port(state.advertise, 0)
                await check_not_behind_nat(env, remotes, request.JoinToken, chosen)
            await env.file.save(state)
            await _start_node(env, state)


async def _start_node(env: SwarmEnv, state: SavedNodeState) -> None:
    node = await env.new_node(state)
    env.membership.error = ""
    env.membership.node = node
    node.start(JoinSwarm())
    try:
        async with asyncio.timeout(env.join_timeout_s):
            await node.wait_ready()
    except TimeoutError as error:
        raise JoinTimedOut(node.not_ready_reason) from error
    except BaseException:
        await discard_node(env, node)
        raise


def _validate(request: SwarmJoinRequest) -> None:
    if linux.IS_ROOTLESS:
        raise InvalidArgument(
            "a rootless daemon cannot join a swarm, because other nodes cannot reach it: "
            "run `docker swarm init` for a swarm of one node"
        )
    if not request.RemoteAddrs:
        raise InvalidArgument("at least 1 RemoteAddr is required to join")
    if request.Availability and request.Availability.lower() not in set(NodeAvailability):
        raise InvalidArgument(f'invalid Availability: "{request.Availability}"')
