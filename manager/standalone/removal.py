"""Prepare a standalone manager to rejoin after it was removed from its cluster.

The cluster never accepts its old state again, so at the next startup it discards that state and
joins as a new node, with the join token.
"""

from __future__ import annotations

import asyncio

import structlog

from manager.standalone.bootstrap import read_token
from manager.startup.options import ManagerOptions
from manager.state.directory import StateDirectory

log = structlog.get_logger(__name__)


async def schedule_rejoin(options: ManagerOptions, state: StateDirectory) -> bool:
    """Make the next start clear the state; return False if there is no join token."""
    if not await asyncio.to_thread(read_token, options.join_token_file):
        return False
    await asyncio.to_thread(state.mark_unfinished)
    log.warning("manager.removed", next_start="joins the cluster as a new node")
    return True
