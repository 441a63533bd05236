"""Retire the node whose address this manager has: it is this one before it lost its state.

So is a node without an engine that has this machine's name and no place among the managers: a new
cluster was forced since.

Two steps, each found in the cluster's own objects, so that any of them may be the last before a
crash: demote the node and label it, then remove it once its member is out of raft.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

import msgspec
import structlog
from msgspec.structs import replace

from api.engineless import has_engine
from api.errors import SkepError
from api.types.nodes import Node, NodeRole, NodeState, Reachability
from manager.ports.leadership import ApiRequest, ApiResponse
from process.clock import Clock

log = structlog.get_logger(__name__)

LABEL = "skep.replaced-at"
_PAUSE_S = 1.0
_OK = 200
_JSON = ((b"content-type", b"application/json"),)
_nodes = msgspec.json.Decoder(list[Node])


class NodeListFailed(SkepError):
    """The nodes cannot be listed now."""


class PredecessorRemover:
    """Serves one manager; `ask` sends a request to its own API."""

    def __init__(
        self,
        node_id: str,
        address: str,
        hostname: str,
        ask: Callable[[ApiRequest], Awaitable[ApiResponse]],
        clock: Clock,
    ) -> None:
        self._node_id = node_id
        self._address = address
        self._hostname = hostname
        self._ask = ask
        self._clock = clock

    async def run(self) -> None:
        """Return when no other node has this manager's address, or had it."""
        while True:
            try:
                if not await self.step():
                    return
            except NodeListFailed as error:
                log.debug("node.not_replaced_yet", reason=error.message)
            await self._clock.sleep(_PAUSE_S)

    async def step(self) -> bool:
        """Take the next step for each such node; return whether there was any."""
        found = await self._ask(ApiRequest("GET", "/nodes", b"", (), b""))
        if found.status != _OK:
            raise NodeListFailed(found.body.decode(errors="replace"))
        former = self._former(_nodes.decode(found.body))
        for node in former:
            if node.ManagerStatus is None:
                request = ApiRequest("DELETE", f"/nodes/{node.ID}", b"force=1", (), b"")
            elif node.ManagerStatus.Reachability == Reachability.REACHABLE:
                continue  # After a quick restart, the leader has not missed it yet.
            else:
                labels = {**node.Spec.Labels, LABEL: self._address}
                spec = replace(node.Spec, Role=NodeRole.WORKER.value, Labels=labels)
                version = b"version=%d" % node.Version.Index
                body = msgspec.json.encode(spec)
                request = ApiRequest("POST", f"/nodes/{node.ID}/update", version, _JSON, body)
            reply = await self._ask(request)
            log.info("node.replaced", node_id=node.ID, step=request.method, status=reply.status)
        return bool(former)

    def _former(self, nodes: Sequence[Node]) -> list[Node]:
        return [node for node in nodes if self._node_id != node.ID and self._was_here(node)]

    def _was_here(self, node: Node) -> bool:
        if node.ManagerStatus is not None:
            return node.ManagerStatus.Addr == self._address
        return node.Spec.Labels.get(LABEL) == self._address or (
            node.Description.Hostname == self._hostname
            and not has_engine(node.Description)
            and node.Status.State != NodeState.READY
        )
