"""Send one request to many nodes through their tunnels, in the name of the caller."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from contextlib import closing, suppress
from http import HTTPStatus
from typing import Final, TypeVar

import msgspec

from manager.state.core.query import View
from manager.state.objects.node import Node
from manager.state.queries.node_release import has_engine_0_4
from manager.state.queries.node_status import is_unreachable
from manager.tunnel.tunnels import OpenStream
from protos.skep.v1.tunnel_pb2 import RequestHead
from protos.tunnel import StreamBroken, TunnelStream
from skep.api.errors import InvalidArgument, NotFound, SkepError, Unavailable
from skep.api.types.distribution.image_cleanup import NodeFailure
from skep.api.types.nodes import NodeState, has_engine
from skep.process.printable import sanitize_line
from skep.process.streams import read_within_limit

T = TypeVar("T")

_MAX_CONCURRENT_NODES: Final = 64
_MAX_RESPONSE_BYTES: Final = 8 << 20


def select_nodes(view: View, names: Collection[str], objects: str) -> list[Node]:
    """Return the nodes with these names or ids, or all that have an engine.

    objects:  the subject of the request, such as "images", for an error message.
    Errors:  NotFound; InvalidArgument for a standalone manager.
    """
    nodes = list(view.nodes)
    if not names:
        return [node for node in nodes if has_engine(node.description)]
    if unknown := sorted({*names} - {name for n in nodes for name in (n.id, n.display_name)}):
        raise NotFound(f"node {sanitize_line(unknown[0])} not found")
    selected = [node for node in nodes if node.id in names or node.display_name in names]
    for node in selected:
        if not has_engine(node.description):
            raise InvalidArgument(f"node {node.display_name} has no engine, and so no {objects}")
    return selected


async def call_nodes(
    open_stream: OpenStream,
    nodes: Sequence[Node],
    head: RequestHead,
    response_type: type[T],
    on_response: Callable[[Node, T], None],
    timeout_s: float,
) -> list[NodeFailure]:
    """Pass each node's response to `on_response`; return the nodes that gave none."""
    remaining, failures = iter(nodes), []

    async def call_remaining() -> None:
        for node in remaining:
            try:
                response = await call_node(open_stream, node, head, response_type, timeout_s)
            except Unavailable as error:
                failures.append(NodeFailure(Node=node.display_name, Error=error.message))
            else:
                on_response(node, response)

    async with asyncio.TaskGroup() as group:
        for _ in nodes[:_MAX_CONCURRENT_NODES]:
            group.create_task(call_remaining())
    return sorted(failures, key=lambda failure: failure.Node)


async def call_node(
    open_stream: OpenStream, node: Node, head: RequestHead, response_type: type[T], timeout_s: float
) -> T:
    """Return one node's response. Errors: Unavailable, which does not name the node."""
    try:
        async with asyncio.timeout(timeout_s):
            body = await _call(open_stream, node, head)
        return msgspec.json.decode(body, type=response_type)
    except SkepError as error:
        reason = error.message
    except TimeoutError:
        reason = f"it did not answer within {timeout_s:g} s"
    except StreamBroken:
        reason = "the connection to it was lost"
    except (msgspec.MsgspecError, UnicodeError, RecursionError):
        reason = "its response is malformed"
    raise Unavailable(sanitize_line(reason))


async def _call(open_stream: OpenStream, node: Node, head: RequestHead) -> bytes:
    if node.status.State == NodeState.DOWN:
        raise Unavailable("it is down")
    if is_unreachable(node):
        raise Unavailable("it does not answer")
    if not has_engine_0_4(node):
        raise Unavailable("it runs a release before 0.4.0: upgrade it, or use docker on that node")
    with closing(await open_stream(node.id, head)) as stream:
        status = (await stream.read_response()).status
        body = await read_within_limit(_iter_chunks(stream), _MAX_RESPONSE_BYTES)
    if body is None:
        raise Unavailable("its response is too large")
    if status != HTTPStatus.OK:
        with suppress(msgspec.MsgspecError, KeyError):
            raise Unavailable(msgspec.json.decode(body, type=dict[str, str])["message"])
        raise Unavailable(f"it reported the status {status}")
    return body


async def _iter_chunks(stream: TunnelStream) -> AsyncIterator[bytes]:
    while chunk := await stream.read():
        yield chunk
