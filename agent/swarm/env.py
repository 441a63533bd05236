"""The dependencies of the swarm operations, and the node's current membership."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from dataclasses import dataclass
from functools import partial

from agent.host.core.addresses import HostInterfaces
from agent.swarm.core.node_state import SavedNodeState
from agent.swarm.core.swarm_status import SwarmStatus
from agent.swarm.node import SwarmNode
from agent.swarm.ports.certificates import SourceAddress
from agent.swarm.ports.manager import LocalManagerClient, ManagerArguments
from agent.swarm.ports.node_file import NodeFile
from skep.api.errors import Internal, Unavailable
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.monitoring.node_health import NodeProblem
from skep.api.types.nodes import NodeDescription
from skep.process.clock import Clock
from skep.process.notifier import Notifier
from skep.process.tasks import wait_first


class MembershipBusy(Unavailable):
    """Another change of the node's membership has not ended."""

    def __init__(self, command: str, timeout_s: float) -> None:
        super().__init__(
            f"{command or 'a start of the node'} has not ended within {timeout_s:g} s, so nothing "
            "was changed: `docker info` shows the node's state; try again afterwards"
        )


class SwarmMembership:
    """Holds the node while this machine is in a swarm. Take `lock` to change the membership."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self._command = ""
        # Held while a restore reads a repository, which is too long to hold `lock`.
        self.restore_lock = asyncio.Lock()
        self.node: SwarmNode | None = None
        # Why the node could not rejoin its swarm after a daemon restart.
        self.error = ""
        self.has_damaged_files = False
        self.address_problems: Sequence[NodeProblem] = ()
        self._replaced = Notifier()
        self._failure = ""
        self._has_failed = asyncio.Event()
        self._clone: SwarmNode | None = None
        self._is_refused = asyncio.Event()

    @property
    def clone(self) -> SwarmNode | None:
        """The stopped node of a machine that is refused as a clone, until it joins or leaves."""
        return self._clone if self.node is None and self.error else None

    @property
    def is_spare_clone(self) -> bool:
        """Whether other managers have a refused machine's state, so that it keeps no backup."""
        return self.clone is not None and not self.clone.is_only_manager

    def set_clone(self, node: SwarmNode, error: str) -> None:
        """Give up a node that has stopped, because this machine is a clone."""
        self.node, self._clone, self.error = None, node, error
        self._replaced.notify()

    def record_refusal(self) -> None:
        """Record that the node has ended, because this machine is a clone."""
        self._is_refused.set()

    async def wait_for_refusal(self) -> None:
        """Wait for the next call of `record_refusal`."""
        await self._is_refused.wait()
        self._is_refused.clear()

    @asynccontextmanager
    async def change(self, command: str, timeout_s: float) -> AsyncIterator[None]:
        """Hold `lock` for a user's command. Errors: MembershipBusy."""
        try:
            async with asyncio.timeout(timeout_s):
                await self.lock.acquire()
        except TimeoutError as error:
            raise MembershipBusy(self._command, timeout_s) from error
        self._command = command
        try:
            yield
        finally:
            self._command = ""
            self.lock.release()

    def record_failure(self, reason: str) -> None:
        """Record that a vital part of the running node has ended."""
        self._failure = reason
        self._has_failed.set()

    async def wait_for_failure(self) -> Internal:
        """Wait until a vital part has ended; return the error with which the daemon exits."""
        await self._has_failed.wait()
        return Internal(f"the swarm node has failed, so the daemon exits: {self._failure}")

    def replace_node(self, node: SwarmNode) -> None:
        """Replace the stopped node, and wake the callers that are waiting on it."""
        self.node = node
        self._replaced.notify()

    @property
    def status(self) -> SwarmStatus:
        """The node's swarm status."""
        if self.node is not None:
            return self.node.status
        return SwarmStatus(in_swarm=bool(self.error), error=self.error)

    async def wait_for_status(self) -> None:
        """Wait until the node's status is known, shortly after a daemon start or a role change.

        Until then, the status could report a manager as a worker, or a locked manager as unlocked.
        """
        if self.node is not None:
            await self.node.wait_for_status()

    async def wait_for_networks(self) -> bool:
        """Wait until containers can attach to the swarm's networks; return False if they cannot."""
        while (node := self.node) is not None:
            is_ready = await wait_first(
                node.wait_for_networks(), self._replaced.wait_for(partial(self._is_replaced, node))
            )
            if is_ready is not None:
                return is_ready
        return False

    def _is_replaced(self, node: SwarmNode) -> bool:
        return self.node is not node


@dataclass(frozen=True, slots=True)
class SwarmEnv:
    """The dependencies of the swarm operations.

    host_interfaces:     returns the machine's current interfaces and addresses.
    find_source_address: returns the source address of the route to the given managers, or "".
    find_connected_source: returns that address only if one of the managers accepts a connection.
    ask_source_address:  asks a manager which source address it sees; requires a join token.
    list_addresses:      returns all of the machine's addresses; cheap enough to poll.
    list_link_names:     returns the names of all interfaces, including those that are down.
    host_networks:       returns the subnets that the machine is connected to.
    describe:            returns the node's description.
    new_node:            creates a node from a saved state.
    remove_tasks:        removes the task containers of the given node id (of any node if ""),
                         and the swarm's other resources; failures are logged.
    stop_serving:        removes only the tasks, and the networks and WireGuard keys.
    disown_copies:       gives a clone's volumes and its engine other names than the original's.
    prestart_manager:    a context manager that starts a manager process early, for the node to use.
    delete_kept_logs:    deletes the logs of a former swarm's tasks.
    join_timeout_s:      how long a client waits for a join.
    manager_timeout_s:   how long a client waits for a new swarm's first session, for a response
                         from the local manager, or for another command's end.
    recovery_timeout_s:  how long a client waits until a manager has started and read its state.
    """

    membership: SwarmMembership
    file: NodeFile
    manager: LocalManagerClient
    clock: Clock
    host_interfaces: Callable[[], Awaitable[HostInterfaces]]
    find_source_address: Callable[[Sequence[str]], Awaitable[str]]
    find_connected_source: Callable[[Sequence[str]], Awaitable[str]]
    ask_source_address: Callable[[str, str], Awaitable[SourceAddress]]
    list_addresses: Callable[[], Awaitable[frozenset[str]]]
    list_link_names: Callable[[], Awaitable[frozenset[str]]]
    host_networks: Callable[[], Awaitable[HostNetworks]]
    describe: Callable[[], Awaitable[NodeDescription]]
    new_node: Callable[[SavedNodeState], Awaitable[SwarmNode]]
    remove_tasks: Callable[[str], Awaitable[None]]
    stop_serving: Callable[[], Awaitable[None]]
    disown_copies: Callable[[], Awaitable[None]]
    delete_kept_logs: Callable[[], Awaitable[None]]
    prestart_manager: Callable[[ManagerArguments], AbstractAsyncContextManager[object]] = (
        nullcontext
    )
    has_auto_unlock: bool = False
    join_timeout_s: float = 20.0
    manager_timeout_s: float = 60.0
    recovery_timeout_s: float = 600.0
