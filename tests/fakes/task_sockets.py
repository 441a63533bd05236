"""Limited sockets that only record their principals."""

from __future__ import annotations

from dataclasses import dataclass, field

from skep.api.access.principal import Principal


@dataclass
class FakeTaskSockets:
    """Implements `TaskSockets`. `principals` has the open sockets by task id."""

    principals: dict[str, Principal] = field(default_factory=dict)

    async def open(self, task_id: str, principal: Principal) -> str:
        """Record the socket."""
        self.principals.setdefault(task_id, principal)
        return f"/sockets/{task_id}.sock"

    async def close(self, task_id: str) -> None:
        """Forget the socket."""
        self.principals.pop(task_id, None)

    async def close_all(self) -> None:
        """Forget all sockets."""
        self.principals.clear()
