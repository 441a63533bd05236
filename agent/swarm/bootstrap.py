"""How a node starts its membership of a swarm."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Create:
    """Create the swarm; `orders` is the manager's input as JSON."""

    orders: bytes


@dataclass(frozen=True, slots=True)
class Join:
    """Join the swarm that the node's state names."""


@dataclass(frozen=True, slots=True)
class Resume:
    """Continue an earlier membership; `force_new_cluster` makes its manager the only one."""

    force_new_cluster: bool = False


Beginning = Create | Join | Resume
