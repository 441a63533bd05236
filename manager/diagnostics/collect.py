"""Fetch the reports of all nodes, within limits on their total size and time."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Sequence
from typing import Final
from urllib.parse import urlencode

import msgspec

from manager.state.objects.node import Node
from manager.tunnel.broadcast import call_node
from manager.tunnel.tunnels import OpenStream
from protos.skep.v1.tunnel_pb2 import RequestHead
from skep.api.errors import Unavailable
from skep.api.types.monitoring.diagnostics import (
    CLUSTER_DIAGNOSTICS_TIMEOUT_S,
    MAX_PART_BYTES,
    MIN_PART_BYTES,
    NODE_DIAGNOSTICS_PATH,
    NodeDiagnosticsResult,
)
from skep.api.types.nodes import NodeRole, has_engine
from skep.process.tasks import cancel

_NODE_TIMEOUT_S: Final = 20.0
_MAX_CONCURRENT_NODES: Final = 64
_TOTAL_PART_BYTES: Final = 8 << 20
"""The size of one part, such as the daemon's log, summed over all workers."""
_MAX_PROBING_NODES: Final = 100
"""Probes grow with the square of the nodes, so larger clusters report their last results."""


async def stream_reports(
    open_stream: OpenStream,
    nodes: Sequence[Node],
    principal: str,
    timeout_s: float = CLUSTER_DIAGNOSTICS_TIMEOUT_S,
) -> AsyncGenerator[bytes]:
    """Yield a `NodeDiagnosticsResult` line for each node. The managers are asked first."""
    loop = asyncio.get_running_loop()
    deadline_s = loop.time() + timeout_s
    remaining = iter(sorted(nodes, key=lambda node: node.role != NodeRole.MANAGER))
    lines: asyncio.Queue[bytes] = asyncio.Queue(1)

    async def fetch_remaining() -> None:
        for node in remaining:
            head = _build_head(node, len(nodes), principal)
            left_s = min(_NODE_TIMEOUT_S, round(deadline_s - loop.time(), 1))
            await lines.put(await _fetch_line(open_stream, node, head, left_s))

    tasks = [asyncio.create_task(fetch_remaining()) for _ in nodes[:_MAX_CONCURRENT_NODES]]
    try:
        for _ in nodes:
            yield await lines.get()
    finally:
        await cancel(*tasks)


def _build_head(node: Node, node_count: int, principal: str) -> RequestHead:
    share_bytes = min(max(_TOTAL_PART_BYTES // node_count, MIN_PART_BYTES), MAX_PART_BYTES)
    query = {
        "part-size": MAX_PART_BYTES if node.role == NodeRole.MANAGER else share_bytes,
        "probe": node_count <= _MAX_PROBING_NODES,
    }
    return RequestHead(
        method="GET",
        path=NODE_DIAGNOSTICS_PATH,
        query=urlencode(query).encode(),
        principal=principal,
    )


async def _fetch_line(
    open_stream: OpenStream, node: Node, head: RequestHead, timeout_s: float
) -> bytes:
    report, error = None, ""
    if not has_engine(node.description):
        error = "it is a manager without an engine: attach its log yourself"
    elif timeout_s <= 0:
        error = "the time for all nodes ran out before it was asked"
    else:
        try:
            raw = await call_node(open_stream, node, head, msgspec.Raw, timeout_s)
            # JSON has newlines only between values, and a node must not start a line of its own.
            report = msgspec.Raw(bytes(raw).replace(b"\n", b""))
        except Unavailable as failure:
            error = failure.message
    result = NodeDiagnosticsResult(
        NodeID=node.id,
        Node=node.display_name,
        Report=report,  # type: ignore[arg-type] # already encoded
        Error=error,
    )
    return msgspec.json.encode(result) + b"\n"
