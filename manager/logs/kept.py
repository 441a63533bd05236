"""List and delete kept logs, and read a task's last lines, through the nodes' tunnels.

The manager authorizes each request, and then calls the nodes in its own name.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final
from urllib.parse import urlencode

import msgspec
from msgspec.structs import replace

from manager.logs.core.kept import join_node_names
from manager.state.objects.node import Node
from manager.tunnel.broadcast import call_node, call_nodes
from manager.tunnel.tunnels import OpenStream
from protos.skep.v1.tunnel_pb2 import RequestHead
from skep.api.access.principal import SYSTEM, encode_principal
from skep.api.errors import NotFound, Unavailable
from skep.api.types.monitoring.kept_logs import (
    NODE_PATH,
    KeptLogSelector,
    KeptLogSummary,
    LastLines,
)
from skep.process.times import from_api_time

_READ_TIMEOUT_S: Final = 10.0
_DELETE_TIMEOUT_S: Final = 120.0


async def list_kept_logs(
    open_stream: OpenStream, nodes: Sequence[Node], selector: KeptLogSelector, limit: int
) -> KeptLogSummary:
    """Return the `limit` newest logs of ended tasks, and the nodes that have not answered."""
    head = _build_head("GET", NODE_PATH, selector=msgspec.json.encode(selector), limit=limit)
    return await _summarize(open_stream, nodes, head, limit, _READ_TIMEOUT_S)


async def delete_kept_logs(
    open_stream: OpenStream, nodes: Sequence[Node], selector: KeptLogSelector
) -> KeptLogSummary:
    """Delete the logs of ended tasks; return their number, and the nodes that have failed."""
    head = _build_head("DELETE", NODE_PATH, selector=msgspec.json.encode(selector))
    return await _summarize(open_stream, nodes, head, 0, _DELETE_TIMEOUT_S)


async def require_kept_logs(
    open_stream: OpenStream, nodes: Sequence[Node], selector: KeptLogSelector, message: str
) -> KeptLogSummary:
    """Check that a node has a selected log. Errors: NotFound, which starts with `message`."""
    summary = await list_kept_logs(open_stream, nodes, selector, 1)
    if summary.Count or summary.Running:
        return summary
    if summary.Failures:
        names = join_node_names(failure.Node for failure in summary.Failures)
        message += f" (not searched for kept logs: {names})"
    raise NotFound(message)


async def read_last_lines(open_stream: OpenStream, node: Node, task_id: str, count: int) -> bytes:
    """Return at most 100 last lines of a task, whether its container runs, has ended or is gone.

    The managers need not know the task. Secrets are not masked, and no right is checked.
    Errors:  Unavailable, which does not name the node.
    """
    head = _build_head("GET", f"{NODE_PATH}/last-lines", task=task_id, count=count)
    lines = (await call_node(open_stream, node, head, LastLines, _READ_TIMEOUT_S)).Lines
    if lines is None:
        raise Unavailable("its container was removed")
    return "".join(f"{line}\n" for line in lines).encode()


async def _summarize(
    open_stream: OpenStream, nodes: Sequence[Node], head: RequestHead, limit: int, timeout_s: float
) -> KeptLogSummary:
    total = KeptLogSummary()

    def add(node: Node, part: KeptLogSummary) -> None:
        nonlocal total
        logs = [*total.Logs, *(replace(log, Node=node.display_name) for log in part.Logs)]
        total = KeptLogSummary(
            Logs=sorted(logs, key=lambda log: -from_api_time(log.FinishedAt))[:limit],
            Count=total.Count + part.Count,
            Size=total.Size + part.Size,
            Running=total.Running + part.Running,
        )

    failures = await call_nodes(open_stream, nodes, head, KeptLogSummary, add, timeout_s)
    return replace(total, Failures=failures)


def _build_head(method: str, path: str, **query: object) -> RequestHead:
    return RequestHead(
        method=method,
        path=path,
        query=urlencode(query).encode(),
        principal=encode_principal(SYSTEM),
    )
