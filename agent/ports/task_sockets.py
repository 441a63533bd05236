"""Interface to the limited API sockets of tasks."""

from __future__ import annotations

from typing import Protocol

from skep.api.access.principal import Principal


class TaskSockets(Protocol):
    """Serves the daemon's API on one Unix socket for each task that asks for it."""

    async def open(self, task_id: str, principal: Principal) -> str:
        """Serve a task's socket, unless that is being done; return its path. Errors: Internal."""
        ...

    async def close(self, task_id: str) -> None:
        """End the connections of a task's socket and delete it, if there is one."""
        ...

    async def close_all(self) -> None:
        """Close all sockets, and delete those that an earlier daemon has left."""
        ...
