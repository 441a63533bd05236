"""Control groups that limit all commands of a build together."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager
from typing import Protocol

from engine.builder.executor.cgroup_limits import GroupLimits


class BuildGroups(Protocol):
    """Creates and removes the parent groups of builds' commands."""

    def lend(self, path: str, limits: GroupLimits) -> AbstractAsyncContextManager[None]:
        """Create a group for the time of the block. Errors: Internal, and no group is left."""

    async def sweep(self) -> None:
        """Remove the groups that a killed daemon left, once their commands have ended."""
