"""The `Swarm` section of GET /info, and the `Swarm` header of GET /_ping."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Generic, TypeVar

import msgspec

from agent.host.core.addresses import split_host_port
from agent.swarm.core.swarm_status import (
    format_ping_header,
    get_local_node_state,
    is_control_available,
)
from agent.swarm.env import SwarmMembership
from agent.swarm.ports.manager import LocalManagerClient, ManagerRequest, fetch
from skep.api.errors import SkepError
from skep.api.remedies import append_remedy
from skep.api.types.swarm import MANAGER_TIMEOUT_MESSAGE, PeerNode, SwarmInfo

_MANAGER_TIMEOUT_S = 3.0
_LEADER_TIMEOUT_S = 1.5
SLOW_LEADER_MESSAGE = "the swarm's leader is slow to answer: `skep status` shows its state"

T = TypeVar("T")


class SharedCall(Generic[T]):
    """Coalesces concurrent calls to a function.

    Callers that arrive while a call is in flight all receive the result of the next call.
    """

    def __init__(self, call: Callable[[], Awaitable[T]]) -> None:
        self._call = call
        self._lock = asyncio.Lock()
        self._started_count = 0
        self._latest: tuple[int, T] | None = None  # the last finished call's number and result

    async def run(self) -> T:
        """Return the result of a call started after `run` was invoked. Errors are not shared."""
        earlier_count = self._started_count
        async with self._lock:
            if self._latest is None or self._latest[0] <= earlier_count:
                self._started_count += 1
                self._latest = self._started_count, await self._call()
            return self._latest[1]


class SwarmView:
    """Implements the engine's `Cluster`."""

    def __init__(self, membership: SwarmMembership, manager: LocalManagerClient) -> None:
        self.membership = membership
        self.manager = manager
        self._cluster_info = SharedCall(self._fetch_cluster_info)

    def ping_state(self) -> str:
        """Return the value of the `Swarm` header of GET /_ping."""
        return format_ping_header(self.membership.status)

    async def info(self) -> SwarmInfo:
        """Return the node's swarm status, with cluster details from the local manager, if any."""
        await self.membership.wait_for_status()
        status = self.membership.status
        node = self.membership.node
        if node is None:
            return SwarmInfo(LocalNodeState=get_local_node_state(status), Error=status.error)
        managers = sorted(
            (PeerNode(manager.node_id, manager.address) for manager in node.state.managers),
            key=lambda peer: peer.NodeID,
        )
        local_info = SwarmInfo(
            NodeID=node.node_id,
            NodeAddr=split_host_port(node.state.advertise, 0)[0],
            LocalNodeState=get_local_node_state(status),
            ControlAvailable=is_control_available(status),
            Error=append_remedy(status.error or node.error_message, node.remedy),
            RemoteManagers=managers or None,
        )
        return (
            await self._add_cluster_info(local_info) if is_control_available(status) else local_info
        )

    async def _add_cluster_info(self, local_info: SwarmInfo) -> SwarmInfo:
        manager_info = await self._cluster_info.run()
        if isinstance(manager_info, str):
            return msgspec.structs.replace(local_info, Error=manager_info)
        return msgspec.structs.replace(
            local_info,
            Nodes=manager_info.Nodes,
            Managers=manager_info.Managers,
            Cluster=manager_info.Cluster,
            Error=local_info.Error or manager_info.Error,
            Warnings=manager_info.Warnings,
        )

    async def _fetch_cluster_info(self) -> SwarmInfo | str:
        """Return the manager's part of the status, or the reason why it is missing."""
        try:
            async with asyncio.timeout(_MANAGER_TIMEOUT_S):
                # Check readiness first. This waits out a short election, during which /info would
                # report that there is no leader.
                reason = await self._fetch_not_ready_reason()
                response = await fetch(self.manager, ManagerRequest(b"GET", b"/info"))
            if response.status != 200:
                return _parse_error_message(response.body)
            info = msgspec.json.decode(response.body, type=SwarmInfo)
        except (SkepError, TimeoutError, msgspec.MsgspecError) as error:
            return str(error) or MANAGER_TIMEOUT_MESSAGE
        return msgspec.structs.replace(info, Error=info.Error or reason)

    async def _fetch_not_ready_reason(self) -> str:
        """Return why the manager is not ready, or "". A timeout is attributed to a slow leader."""
        try:
            async with asyncio.timeout(_LEADER_TIMEOUT_S):
                response = await fetch(self.manager, ManagerRequest(b"GET", b"/health/ready"))
        except TimeoutError:
            return SLOW_LEADER_MESSAGE
        return "" if response.status == 200 else _parse_error_message(response.body)


def _parse_error_message(body: bytes) -> str:
    try:
        return str(msgspec.json.decode(body)["message"])
    except (msgspec.MsgspecError, KeyError, TypeError):
        return body.decode("utf-8", "replace")[:200]
