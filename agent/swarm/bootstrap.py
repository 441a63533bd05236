"""The start modes of a swarm node: create a swarm, join one, or resume after a restart."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class CreateSwarm:
    """Create a new swarm; `init_json` is passed to the manager on stdin."""

    init_json: bytes


@dataclass(frozen=True, slots=True)
class JoinSwarm:
    """Join a swarm with the addresses and token in the node's saved state."""


@dataclass(frozen=True, slots=True)
class ResumeSwarm:
    """Resume an existing membership; with `force_new_cluster`, as the only manager."""

    force_new_cluster: bool = False


StartMode = CreateSwarm | JoinSwarm | ResumeSwarm
