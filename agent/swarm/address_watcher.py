"""Watch for changes to the machine's IP addresses.

An address is "lost" when the node is configured to use it, but the machine no longer has it. The
node then restarts with a new address if it can, and otherwise reports a problem.
"""

from __future__ import annotations

from typing import Never

import structlog

from agent.swarm.bootstrap import ResumeSwarm
from agent.swarm.core.address_change import (
    MachineNetwork,
    describe_lost_address,
    describe_pending_restart,
    list_lost_addresses,
    list_other_managers,
    record_move,
    replace_lost_addresses,
)
from agent.swarm.core.node_state import SavedNodeState
from agent.swarm.core.swarm_status import ManagerPhase
from agent.swarm.env import SwarmEnv
from agent.swarm.node import SwarmNode
from agent.swarm.unlock import fetch_unlock_key
from skep.api.errors import SkepError
from skep.api.types.monitoring.node_health import NodeProblem
from skep.process.clock import wait_for_poll
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

_POLL_INTERVAL_S = 2.0
_AUTOLOCK_TIMEOUT_S = 3.0


async def update_saved_addresses(env: SwarmEnv, state: SavedNodeState) -> SavedNodeState:
    """Replace lost addresses in the saved state before the node resumes. Errors are logged."""
    try:
        machine = await _inspect_machine(env, source="")
    except SkepError as error:
        log.warning("swarm.addresses_not_checked", error=error.message)
        return state
    return await _save_if_changed(env, state, replace_lost_addresses(state, machine))


async def watch_addresses(env: SwarmEnv) -> Never:
    """Check the node's addresses whenever this machine is in a swarm, until cancelled."""
    previous: frozenset[str] | None = None
    while True:
        await wait_for_poll(env.clock, _POLL_INTERVAL_S)
        if (node := env.membership.node) is None or env.membership.lock.locked():
            continue
        try:
            addresses = await env.list_addresses()
            # Wait until two polls agree: an interface changes its addresses in several steps.
            if addresses == previous:
                await check_addresses(env, node, addresses)
            elif previous is not None:
                node.check_description()
            previous = addresses
        except SkepError as error:
            log.warning("swarm.addresses_not_checked", error=error.message)


async def check_addresses(env: SwarmEnv, node: SwarmNode, addresses: frozenset[str]) -> None:
    """Replace the node's lost addresses, or record them as problems. Errors: Internal."""
    state = node.state
    lost = list_lost_addresses(state, addresses)
    path = str(env.file.directory / "node.json")
    problems = [describe_lost_address(state, address, path) for address in lost]
    if lost and state.sources.has_interface and state.pending is None:
        source = await env.find_connected_source(list_other_managers(state))
        machine = await _inspect_machine(env, source)
        if replace_lost_addresses(state, machine) != state:
            if await _would_lock_manager(env, node):
                problems = [describe_pending_restart(address) for address in lost]
            else:
                await _restart(env, node, machine)
                problems = []
    _set_problems(env, problems)


def _set_problems(env: SwarmEnv, problems: list[NodeProblem]) -> None:
    for problem in problems:
        if problem not in env.membership.address_problems:
            log.warning("swarm.address_lost", reason=problem.message)
    env.membership.address_problems = problems


async def _inspect_machine(env: SwarmEnv, source: str) -> MachineNetwork:
    return MachineNetwork(
        host=await env.host_interfaces(),
        addresses=await env.list_addresses(),
        link_names=await env.list_link_names(),
        source=source,
    )


async def _would_lock_manager(env: SwarmEnv, node: SwarmNode) -> bool:
    """Return whether a restart would lock a manager that is currently serving clients."""
    if env.has_auto_unlock or node.status.manager is not ManagerPhase.SERVING:
        return False
    try:
        timeout = env.clock.sleep(_AUTOLOCK_TIMEOUT_S)
        return bool(await wait_first(fetch_unlock_key(env.manager), timeout))
    except SkepError:
        return False


async def _restart(env: SwarmEnv, node: SwarmNode, machine: MachineNetwork) -> None:
    """Restart the swarm node with its new addresses. Its tasks keep running."""
    async with env.membership.lock:
        if env.membership.node is not node:
            return
        await node.pause()
        await node.stop()
        state = await _save_if_changed(env, node.state, replace_lost_addresses(node.state, machine))
        new_node = await env.new_node(state)
        env.membership.replace_node(new_node)
        new_node.start(ResumeSwarm())


async def _save_if_changed(
    env: SwarmEnv, old: SavedNodeState, new: SavedNodeState
) -> SavedNodeState:
    if new != old:
        new = record_move(old, new)
        log.warning(
            "swarm.address_changed",
            before=old.advertise,
            advertise=new.advertise,
            listen=new.listen,
            data_path=new.data_path,
        )
        try:
            await env.file.save(new)
        except SkepError as error:  # harmless: the next startup selects the same addresses
            log.warning("swarm.address_not_saved", error=error.message)
    return new
