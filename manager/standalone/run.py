"""Background tasks of a standalone manager, which an agent would otherwise perform.

A manager that loses its state rejoins as a new node, and then removes its old (*stale*) node.
That node is recognized by this manager's address. After `--force-new-cluster` it is no longer a
Raft member, and is recognized by its host name and its lack of an engine.

Removal takes two steps: demote and label the node, then delete it once it has left Raft. The next
step is derived from the cluster state, so a crash between the steps is harmless.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable
from http import HTTPStatus

import msgspec
import structlog
from msgspec.structs import replace

from manager.raft.leadership import ApiRequest, ApiResponse
from manager.standalone.bootstrap import read_token
from manager.standalone.certificate import CertificateRenewer
from manager.standalone.session import NodeSession
from manager.startup.options import ManagerOptions
from manager.state.directory import StateDirectory
from skep.api.errors import SkepError
from skep.api.labels.table.cluster import REPLACED_AT
from skep.api.types.nodes import Node, NodeRole, NodeState, Reachability, has_engine
from skep.process.clock import Clock
from skep.transport.channel import Channel

log = structlog.get_logger(__name__)

_RETRY_INTERVAL_S = 1.0
_JSON_HEADERS = ((b"content-type", b"application/json"),)
_NODES_DECODER = msgspec.json.Decoder(list[Node])


async def run_standalone_tasks(
    options: ManagerOptions,
    node_id: str,
    state: StateDirectory,
    open_channel: Callable[[str], Channel],
    call_api: Callable[[ApiRequest], Awaitable[ApiResponse]],
    clock: Clock,
) -> None:
    """Run the background tasks until cancelled.

    They renew the certificate, keep the dispatcher session open, and remove the node object that
    this manager left behind if it lost its state.

    call_api:  sends a request to this manager's API.
    """
    renewal_requested = asyncio.Event()
    managers = tuple(dict.fromkeys((options.advertise, *options.peers)))
    async with asyncio.TaskGroup() as group:
        group.create_task(
            CertificateRenewer(state, managers, open_channel, renewal_requested, clock).run()
        )
        group.create_task(
            NodeSession(options.advertise, open_channel, renewal_requested.set, clock).run()
        )
        remover = StaleNodeRemover(
            node_id, options.advertise, socket.gethostname(), call_api, clock
        )
        group.create_task(remover.run())


async def schedule_rejoin(options: ManagerOptions, state: StateDirectory) -> bool:
    """Mark the state to be cleared on the next start; return False if there is no join token.

    The cluster never accepts the old state of a removed manager, so it joins as a new node.
    """
    if not await asyncio.to_thread(read_token, options.join_token_file):
        return False
    await asyncio.to_thread(state.mark_unfinished)
    log.warning("manager.removed", next_start="joins the cluster as a new node")
    return True


class NodeListFailed(SkepError):
    """The request to list the nodes failed, and may be retried."""


class StaleNodeRemover:
    """Removes this manager's stale nodes; `call_api` sends a request to its own API."""

    def __init__(
        self,
        node_id: str,
        address: str,
        hostname: str,
        call_api: Callable[[ApiRequest], Awaitable[ApiResponse]],
        clock: Clock,
    ) -> None:
        self._node_id = node_id
        self._address = address
        self._hostname = hostname
        self._call_api = call_api
        self._clock = clock

    async def run(self) -> None:
        """Retry until all stale nodes are removed."""
        while True:
            try:
                if not await self.step():
                    return
            except NodeListFailed as error:
                log.debug("node.not_replaced_yet", reason=error.message)
            await self._clock.sleep(_RETRY_INTERVAL_S)

    async def step(self) -> bool:
        """Take the next removal step for each stale node; return whether any were found."""
        listing = await self._call_api(ApiRequest("GET", "/nodes", b"", (), b""))
        if listing.status != HTTPStatus.OK:
            raise NodeListFailed(listing.body.decode(errors="replace"))
        nodes = _NODES_DECODER.decode(listing.body)
        stale_nodes = [node for node in nodes if self._node_id != node.ID and self._is_stale(node)]
        for node in stale_nodes:
            if node.ManagerStatus is None:
                request = ApiRequest("DELETE", f"/nodes/{node.ID}", b"force=1", (), b"")
            elif node.ManagerStatus.Reachability == Reachability.REACHABLE:
                continue  # retry later: it still looks reachable after a quick restart
            else:
                labels = {**node.Spec.Labels, REPLACED_AT.name: self._address}
                spec = replace(node.Spec, Role=NodeRole.WORKER.value, Labels=labels)
                query = b"version=%d" % node.Version.Index
                body = msgspec.json.encode(spec)
                request = ApiRequest("POST", f"/nodes/{node.ID}/update", query, _JSON_HEADERS, body)
            response = await self._call_api(request)
            log.info("node.replaced", node_id=node.ID, step=request.method, status=response.status)
        return bool(stale_nodes)

    def _is_stale(self, node: Node) -> bool:
        if node.ManagerStatus is not None:
            return node.ManagerStatus.Addr == self._address
        return REPLACED_AT.find(node.Spec.Labels) == self._address or (
            node.Description.Hostname == self._hostname
            and not has_engine(node.Description)
            and node.Status.State != NodeState.READY
        )
