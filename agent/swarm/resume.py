"""Rejoin the swarm after a restart of the daemon, from the node's saved state."""

from __future__ import annotations

import structlog

from agent.swarm.address_watcher import update_saved_addresses
from agent.swarm.bootstrap import ResumeSwarm
from agent.swarm.env import SwarmEnv
from skep.api.errors import SkepError
from skep.api.swarm_errors import DamagedState

log = structlog.get_logger(__name__)


async def resume(env: SwarmEnv) -> None:
    """Rejoin the swarm, if the node was in one. Returns before the node is ready, and never fails.

    If the saved state is unreadable, `docker info` shows the error. Files are deleted only if they
    are marked as those of an interrupted init or leave.
    """
    async with env.membership.lock:
        try:
            state = await env.file.recover()
            if state is None:
                return
            refusal = await env.file.load_refusal()
            node = await env.new_node(await update_saved_addresses(env, state))
        except SkepError as error:
            log.exception("swarm.not_resumed")
            env.membership.error = error.message
            env.membership.has_damaged_files = isinstance(error, DamagedState)
            return
        env.membership.node = node
        if refusal is None:
            node.start(ResumeSwarm())
        else:
            node.refuse(refusal or "this machine is a clone of a node")
