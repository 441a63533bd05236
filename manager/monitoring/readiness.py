"""The readiness check behind /health/ready."""

from __future__ import annotations

from manager.routing.env import ManagerEnv
from skep.api.swarm_errors import ManagerNotReady


async def check_ready(env: ManagerEnv) -> None:
    """Raise unless this manager can serve reads and writes. Errors: NoLeader, ManagerNotReady."""
    await env.leadership.read_barrier()
    if not len(env.store.view().clusters):
        raise ManagerNotReady
