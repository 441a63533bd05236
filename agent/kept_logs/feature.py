"""Register the removal of kept logs when the node leaves. The daemon applies their limits."""

from __future__ import annotations

from typing import Final

from agent.feature import DaemonContext, NodeFeature
from agent.hooks import Hooks
from agent.kept_logs.keeper import TaskLogKeeper


async def _leave(context: DaemonContext, _node_id: str) -> None:
    await context.get(TaskLogKeeper).clear()


FEATURE: Final = NodeFeature(lambda _context: Hooks(), _leave)
