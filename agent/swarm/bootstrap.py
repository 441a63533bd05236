"""The ways in which a swarm node starts."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class CreateSwarm:
    """Create the swarm; `init_json` is the manager's input."""

    init_json: bytes


@dataclass(frozen=True, slots=True)
class JoinSwarm:
    """Join the swarm that the node's state names."""


@dataclass(frozen=True, slots=True)
class ResumeSwarm:
    """Continue an earlier membership; `force_new_cluster` makes its manager the only one."""

    force_new_cluster: bool = False


StartMode = CreateSwarm | JoinSwarm | ResumeSwarm
