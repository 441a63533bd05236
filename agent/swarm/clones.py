"""The life of a machine that the managers have refused as a clone.

It stops its node and removes its tasks, and stays refused across reboots: otherwise it would take
the original's place, with older data, at that machine's next restart. It keeps the node's identity
only to tell the leader that it exists, until it joins as a new node or leaves.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final, Never

import structlog

from agent.swarm.env import SwarmEnv
from agent.swarm.node import SwarmNode
from protos.skep.v1.dispatcher_pb2 import MachineState
from skep.api.errors import Internal, SkepError
from skep.api.remedies import NodeFacts, NodeFault, append_remedy, describe_remedy
from skep.api.swarm_errors import CLONE_REPORT_INTERVAL_S

log = structlog.get_logger(__name__)

_POLL_S: Final = 1.0


async def follow_refusals(env: SwarmEnv) -> Never:
    """Stop each node that is refused as a clone, and report it to the leader, until cancelled."""
    membership = env.membership
    while True:
        await membership.wait_for_refusal()
        async with membership.lock:
            if (node := membership.node) is not None and node.refusal:
                await _set_aside(env, node)
        if (clone := membership.clone) is None:
            continue
        due_s = env.clock.now_s()
        while membership.clone is clone:
            if env.clock.now_s() >= due_s:
                due_s = env.clock.now_s() + CLONE_REPORT_INTERVAL_S
                await _report(clone, MachineState.MACHINE_STATE_REFUSED)
            await env.clock.sleep(_POLL_S)
        await _report(clone, MachineState.MACHINE_STATE_LEAVING)


async def prepare_new_node(env: SwarmEnv, remotes: Sequence[str], token: str) -> None:
    """Remove a clone's ties to the original, once a manager has accepted the join token.

    Errors:  those of a join, which then change nothing.
    """
    for remote in remotes:
        try:
            await env.ask_source_address(remote, token)
        except SkepError:
            if remote == remotes[-1]:
                raise
        else:
            break
    await env.remove_tasks("")
    await env.disown_copies()
    if env.membership.is_spare_clone:  # before the join would back it up
        await env.file.clear()


async def _set_aside(env: SwarmEnv, node: SwarmNode) -> None:
    log.error("swarm.clone_refused", reason=node.refusal)
    try:
        if await env.file.load_refusal() is None:
            await env.file.save_refusal(node.refusal)
            await env.file.save(node.state)
    except Internal as error:  # the managers refuse it again after a restart
        log.warning("swarm.refusal_not_saved", error=error.message)
    await node.stop()
    await env.stop_serving()
    remedy = describe_remedy(NodeFault.CLONE, NodeFacts(ref="", is_only_manager=False))
    env.membership.set_clone(node, append_remedy(node.refusal, remedy))


async def _report(clone: SwarmNode, state: MachineState) -> None:
    with suppress(SkepError):  # the leader repeats its refusal
        if clone.certificates.credentials is None:
            await clone.certificates.load()
        await clone.clone_check.ask(state)
