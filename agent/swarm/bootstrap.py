"""The start modes of a swarm node: create a swarm, join one, or resume after a restart."""

from __future__ import annotations

from msgspec import Struct


class CreateSwarm(Struct, frozen=True):
    """Create a new swarm; `init_json` is passed to the manager on stdin."""

    init_json: bytes


class JoinSwarm(Struct, frozen=True):
    """Join a swarm with the addresses and token in the node's saved state."""


class ResumeSwarm(Struct, frozen=True):
    """Resume an existing membership; with `force_new_cluster`, as the only manager."""

    force_new_cluster: bool = False


StartMode = CreateSwarm | JoinSwarm | ResumeSwarm
