"""Create a swarm (`docker swarm init`), also from a backup, or recover from a lost quorum."""

from __future__ import annotations

import asyncio

import msgspec

from agent.host.core.addresses import choose_addresses
from agent.swarm.bootstrap import CreateSwarm, ResumeSwarm
from agent.swarm.core.address_change import find_sources, list_lost_addresses
from agent.swarm.core.node_state import SavedNodeState, initial_state
from agent.swarm.core.swarm_status import ManagerPhase
from agent.swarm.env import SwarmEnv
from agent.swarm.leave import clear_former_swarm, discard_node
from agent.swarm.node import SwarmNode
from skep.api.errors import Unavailable
from skep.api.swarm_errors import AlreadyInSwarm, NotManager
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.nodes import NodeDescription
from skep.api.types.swarm import SwarmInitRequest
from skep.process.tasks import run_to_completion, wait_first

# The timeout for the first session is at least this many times the manager's startup time.
_SLOWDOWN_FACTOR = 3
_DEFAULT_FLAGS = frozenset({"", "0.0.0.0:2377"})  # as the docker command sends them
_STILL_STARTING = "the manager is still starting; this machine may be too slow or too busy"


class InitTimedOut(Unavailable):
    """The new swarm's manager or its node did not become ready."""

    def __init__(self, timeout_s: float, reason: str) -> None:
        advice = ""
        if "no answer" in reason or "Deadline Exceeded" in reason:
            advice = "; this machine may be too slow or too busy, or its firewall drops the packets"
        elif "failed to connect" in reason:
            advice = ", and check that this machine can connect to --listen-addr"
        super().__init__(
            f"the swarm was not ready after {timeout_s:g} s ({reason}): "
            f"see the daemon's log{advice}"
        )


class ManagerInitInput(msgspec.Struct, frozen=True, kw_only=True):
    """The JSON document that the manager reads from stdin to create a cluster.

    `Backup` is the path of a backup to start from, and `BackupKey` its key.
    `IsFromRepository` tells the manager that the backup's nodes are presumed lost.
    """

    Request: SwarmInitRequest
    Description: NodeDescription
    Networks: HostNetworks
    Backup: str = ""
    BackupKey: str = ""
    IsFromRepository: bool = False


async def init(
    env: SwarmEnv,
    request: SwarmInitRequest,
    *,
    backup: str = "",
    backup_key: str = "",
    is_from_repository: bool = False,
) -> str:
    """Create a swarm, wait until its only manager is ready, and return the node's id.

    Errors:  AlreadyInSwarm, BadAddress and others; ManagerFailed if the manager rejects the spec or
             exits; InitTimedOut. A failed init leaves no state behind.
    """
    async with env.membership.change("an init", env.manager_timeout_s):
        current_node = env.membership.node
        if env.membership.clone or (current_node is not None and not request.ForceNewCluster):
            raise AlreadyInSwarm
        flags = request.ListenAddr, request.AdvertiseAddr, request.DataPathAddr
        if current_node is not None and set(flags) <= _DEFAULT_FLAGS:
            # The workers know these addresses, which the machine might not choose by itself.
            old, present = current_node.state, await env.list_addresses()
            if old.local in present and not list_lost_addresses(old, present):
                return await _force_new_cluster(env, current_node, old)
        host_interfaces = await env.host_interfaces()
        addresses = choose_addresses(host_interfaces, *flags)
        state = initial_state(addresses, sources=find_sources(host_interfaces, addresses, *flags))
        if current_node is not None:
            return await _force_new_cluster(env, current_node, state)
        init_input = ManagerInitInput(
            Request=request,
            Description=await env.describe(),
            Networks=await env.host_networks(),
            Backup=backup,
            BackupKey=backup_key,
            IsFromRepository=is_from_repository,
        )
        await clear_former_swarm(env)
        timeout_s = env.recovery_timeout_s if backup else env.manager_timeout_s
        mode = CreateSwarm(msgspec.json.encode(init_input))
        return await _create_swarm(env, state, mode, timeout_s)


async def _create_swarm(
    env: SwarmEnv, state: SavedNodeState, mode: CreateSwarm, timeout_s: float
) -> str:
    node = None
    try:
        await env.file.mark_unfinished()
        node = await env.new_node(state)
        env.membership.error = ""
        env.membership.node = node
        node.start(mode)
        await _wait_ready(env, node, timeout_s)
    except BaseException:
        await (env.file.clear() if node is None else discard_node(env, node))
        raise
    return node.node_id


async def _wait_ready(env: SwarmEnv, node: SwarmNode, session_timeout_s: float) -> None:
    """Wait until the node is ready. Errors: InitTimedOut, or any from `SwarmNode.wait_ready`.

    A manager exits if it fails to start, so a long startup only means that the machine is slow.
    In that case, the timeout for the first session is extended in proportion.
    """
    started_s = env.clock.now_s()
    timeout_s = env.recovery_timeout_s
    try:
        async with asyncio.timeout(timeout_s):
            await wait_first(
                node.wait_ready(),
                node.wait_until(lambda status: status.manager is ManagerPhase.SERVING),
            )
        startup_s = round(env.clock.now_s() - started_s)
        timeout_s = startup_s + max(session_timeout_s, _SLOWDOWN_FACTOR * startup_s)
        async with asyncio.timeout(timeout_s - startup_s):
            await node.wait_ready()
    except TimeoutError as error:
        is_serving = node.status.manager is ManagerPhase.SERVING
        reason = node.not_ready_reason if is_serving else node.status.error or _STILL_STARTING
        raise InitTimedOut(timeout_s, reason) from error


async def _force_new_cluster(env: SwarmEnv, current_node: SwarmNode, state: SavedNodeState) -> str:
    """Restart the local manager as the only manager. On failure, resume the previous state."""
    if not current_node.status.is_manager:
        raise NotManager
    if not state.data_path:
        old = current_node.state
        sources = msgspec.structs.replace(
            state.sources,
            data_path=old.sources.data_path,
            local_data_path=old.sources.local_data_path,
        )
        state = msgspec.structs.replace(state, data_path=old.data_path, sources=sources)
    try:
        node = await _restart_node(env, state, ResumeSwarm(force_new_cluster=True))
        await _wait_ready(env, node, env.manager_timeout_s)
    except BaseException:
        await run_to_completion(_restart_node(env, current_node.state, ResumeSwarm()))
        raise
    return node.node_id


async def _restart_node(env: SwarmEnv, state: SavedNodeState, mode: ResumeSwarm) -> SwarmNode:
    assert env.membership.node is not None
    # Finish stopping even if cancelled: the next manager needs the same files and ports.
    await run_to_completion(env.membership.node.stop())
    node = await env.new_node(state)
    env.membership.replace_node(node)
    node.start(mode)
    return node
