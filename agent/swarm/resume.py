"""Rejoin the swarm after a restart of the daemon, from the node's saved state."""

from __future__ import annotations

import structlog

from agent.swarm.address_watcher import update_saved_addresses
from agent.swarm.bootstrap import ResumeSwarm
from agent.swarm.env import SwarmEnv
from skep.api.errors import SkepError

log = structlog.get_logger(__name__)


async def resume(env: SwarmEnv) -> None:
    """Rejoin the swarm, if the node was in one. Returns before the node is ready, and never fails.

    If the saved state is unreadable, `docker info` shows the error. Files left by an interrupted
    init or leave are deleted.
    """
    async with env.membership.lock:
        try:
            state = await env.file.load()
            if state is None:
                await env.file.clear()
                return
            node = await env.new_node(await update_saved_addresses(env, state))
        except SkepError as error:
            log.exception("swarm.not_resumed")
            env.membership.error = error.message
            return
        env.membership.node = node
        node.start(ResumeSwarm())
