"""`docker swarm join`: join an existing swarm with the role that the token grants."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence

import structlog

from agent.host.core.addresses import choose_addresses, parse_remote_address, split_host_port
from agent.swarm.bootstrap import JoinSwarm
from agent.swarm.clones import prepare_new_node
from agent.swarm.core.address_change import find_sources
from agent.swarm.core.node_state import PendingJoin, SavedNodeState, initial_state
from agent.swarm.env import SwarmEnv
from agent.swarm.leave import clear_former_swarm, discard_node
from agent.swarm.ports.certificates import SourceAddress
from agent.swarm.ports.manager import ManagerArguments
from skep.api.errors import InvalidArgument, SkepError
from skep.api.swarm_errors import AlreadyInSwarm, JoinTimedOut
from skep.api.types.nodes import NodeAvailability
from skep.api.types.swarm import SwarmJoinRequest
from skep.process import linux

log = structlog.get_logger(__name__)


async def join(env: SwarmEnv, request: SwarmJoinRequest) -> None:
    """Join a swarm. Return once this node is a member and, if it is a manager, ready to serve.

    A member whose certificate has expired only renews it, and keeps its id, role and addresses.
    Errors:  AlreadyInSwarm, BadAddress, BehindNat, InvalidArgument, or a rejection by the
             managers, all of which leave no state behind; JoinTimedOut, after which the join
             continues in the background.
    """
    async with env.membership.change("a join", env.manager_timeout_s):
        node = env.membership.node
        if node is not None and not node.status.is_expired:
            raise AlreadyInSwarm
        _validate(request)
        remotes = tuple(map(parse_remote_address, request.RemoteAddrs))
        if node is not None:
            await node.certificates.renew_with_token(remotes, request.JoinToken)
            return
        host_interfaces = await env.host_interfaces()
        advertise, source = request.AdvertiseAddr, await env.find_source_address(remotes)
        if not advertise and not host_interfaces.default_advertise:
            # Advertise the source address of the route to the managers: they can most likely
            # reach it.
            advertise = source
        listen, data_path = request.ListenAddr, request.DataPathAddr
        addresses = choose_addresses(host_interfaces, listen, advertise, data_path, source)
        sources = find_sources(host_interfaces, addresses, listen, request.AdvertiseAddr, data_path)
        if env.membership.clone is not None:
            await prepare_new_node(env, remotes, request.JoinToken)
        await clear_former_swarm(env)
        pending = PendingJoin(
            remotes=remotes, token=request.JoinToken, availability=request.Availability.lower()
        )
        state = initial_state(addresses, pending, sources)
        arguments = ManagerArguments(
            state_dir=env.file.directory,
            listen=state.listen,
            advertise=state.advertise,
            join=remotes,
        )
        # The role is unknown until the certificate arrives, so prestart a manager just in case.
        async with env.prestart_manager(arguments):
            if sources.is_automatic and not request.DataPathAddr:
                advertise_address, _ = split_host_port(state.advertise, 0)
                await check_not_behind_nat(env, remotes, request.JoinToken, advertise_address)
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


class BehindNat(InvalidArgument):
    """The source address that the managers see is not one of this machine's addresses."""

    def __init__(self, advertise_address: str, seen: SourceAddress) -> None:
        problem = f"overlay networks would not work at its own address {advertise_address}"
        ports = "the tunnels' port (4789/udp) to this machine, and for a manager also 2377/tcp"
        alternative = "A worker needs neither after `skep wireguard enable` on a manager"
        if seen.wireguard_port:
            problem = f"other nodes would not reach a manager at {advertise_address}"
            ports = f"2377/tcp and {seen.wireguard_port}/udp to this machine"
            alternative = (
                "A worker needs neither: `docker swarm join-token worker` prints its command"
            )
        super().__init__(
            f"this machine is behind NAT: the manager sees it as {seen.source}, so {problem}. Join "
            f"with --advertise-addr {seen.source} and let the router forward {ports}. "
            f"{alternative}. If the other nodes do reach it at {advertise_address}, give the flag "
            "that address instead"
        )


async def check_not_behind_nat(
    env: SwarmEnv, remotes: Sequence[str], token: str, advertise_address: str
) -> None:
    """Raise BehindNat if a manager sees a source address that does not belong to this machine.

    To avoid false positives, the check is repeated on the manager's direct addresses, which nodes
    use to reach it: the user may have given a load balancer or an address on another network.
    Failed requests are ignored: the manager may be too old for this check, and the join itself
    reports any other error.
    """
    local_addresses = await env.list_addresses()
    for remote in remotes:
        try:
            translated = await _find_nat_address(env, remote, token, local_addresses)
        except SkepError as error:
            log.debug("swarm.nat_not_checked", manager=remote, error=error.message)
            continue
        if translated is not None:
            raise BehindNat(advertise_address, translated)
        return


async def _find_nat_address(
    env: SwarmEnv, remote: str, token: str, local_addresses: Collection[str]
) -> SourceAddress | None:
    """Return this node's translated address if all direct paths to a manager use NAT."""
    first_response = await env.ask_source_address(remote, token)
    if first_response.source in local_addresses:
        return None
    response = None
    for address in first_response.direct_addresses:
        response = (
            first_response if address == remote else await env.ask_source_address(address, token)
        )
        if response.source in local_addresses:
            return None
    return response
