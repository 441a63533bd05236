"""Register the routes of kept logs, and their removal when the node leaves its swarm."""

from __future__ import annotations

from typing import Final

from agent.feature import DaemonContext, NodeFeature
from agent.hooks import Hooks
from agent.kept_logs import routes
from agent.kept_logs.keeper import TaskLogKeeper


async def _leave(context: DaemonContext, _node_id: str) -> None:
    await context.get(TaskLogKeeper).clear()


FEATURE: Final = NodeFeature(lambda _context: Hooks(), _leave, routers=(routes.router,))
