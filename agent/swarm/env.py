"""The environment of the swarm's verbs, and the node's present membership."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from agent.core.addresses import HostNetwork
from agent.core.node_state import SavedNodeState
from agent.core.swarm_status import SwarmStatus
from agent.ports.manager_api import ManagerClient
from agent.ports.node_file import NodeFile
from agent.swarm.node import SwarmNode
from api.types.nodes import NodeDescription
from process.clock import Clock


class SwarmMembership:
    """The node while this machine is in a swarm. Verbs that change it hold the lock."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.node: SwarmNode | None = None
        # Why the node could not rejoin its swarm after a daemon restart.
        self.error = ""

    @property
    def status(self) -> SwarmStatus:
        """The node's place in the swarm."""
        if self.node is not None:
            return self.node.status
        return SwarmStatus(in_swarm=bool(self.error), error=self.error)

    async def wait_for_status(self) -> None:
        """Wait until the node's place is known, a short time after a daemon start.

        An earlier answer could describe a manager as a worker, or a locked one as open.
        """
        if self.node is not None:
            await self.node.wait_for_status()


@dataclass(frozen=True, slots=True)
class SwarmEnv:
    """The ports of the verbs.

    `machine` returns the machine's present addresses. `source_towards` returns the address from
    which managers (host:port) are reached, "" if unknown. `describe` describes the node. `new_node`
    creates a node from a state. `remove_tasks` removes the containers of the node with this id, or
    of all nodes for "", and everything else of the swarm; failures are logged. `join_timeout_s` is
    how long a client waits for a join, `manager_timeout_s` for a new swarm or an answer of the
    local manager, `recovery_timeout_s` until a manager has read a backup or its log.
    """

    membership: SwarmMembership
    file: NodeFile
    manager: ManagerClient
    clock: Clock
    machine: Callable[[], Awaitable[HostNetwork]]
    source_towards: Callable[[Sequence[str]], Awaitable[str]]
    describe: Callable[[], Awaitable[NodeDescription]]
    new_node: Callable[[SavedNodeState], Awaitable[SwarmNode]]
    remove_tasks: Callable[[str], Awaitable[None]]
    join_timeout_s: float = 20.0
    manager_timeout_s: float = 60.0
    recovery_timeout_s: float = 600.0
