"""The node's swarm status, which the engine reports but does not manage."""

from __future__ import annotations

from typing import Protocol

from skep.api.types.swarm import SwarmInfo


class ClusterProvider(Protocol):
    """Provides the node's swarm status; the agent implements it."""

    def ping_state(self) -> str:
        """Return the `Swarm` header of GET /_ping."""
        ...

    async def info(self) -> SwarmInfo:
        """Return the `Swarm` field of GET /info. Never raises, and returns promptly."""
        ...


class NoCluster:
    """Implements `ClusterProvider` for an engine that is not in a swarm."""

    def ping_state(self) -> str:
        """Return the header's value for an engine without a cluster."""
        return "inactive"

    async def info(self) -> SwarmInfo:
        """Return the field's value for an engine without a cluster."""
        return SwarmInfo()
