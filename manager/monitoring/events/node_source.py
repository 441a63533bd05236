"""Read one node's container events through its tunnel, and reconnect after a failure.

An outage is reported as a *gap*: a synthetic event which says that events may be missing.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing, closing
from dataclasses import dataclass
from http import HTTPStatus

import msgspec

from manager.monitoring.events.core.filters import StreamQuery
from manager.monitoring.events.core.updates import GapAction, Update, build_gap, convert_batch
from manager.state.objects.node import Node
from manager.state.replicated_store import ReplicatedStore
from protos.skep.v1.tunnel_pb2 import RequestHead
from protos.tunnel import StreamBroken, TunnelStream
from skep.api.access.principal import encode_principal
from skep.api.errors import Conflict, SkepError, Unavailable
from skep.api.types.monitoring.cluster_events import KEEPALIVE_S, ClusterEvent, ContainerEventBatch
from skep.api.types.nodes import NodeState
from skep.process.backoff import Backoff
from skep.process.clock import Clock
from skep.process.times import to_api_time

_BACKOFF = Backoff(initial_s=0.2, max_s=5.0)
_IDLE_TIMEOUT_S = 3 * KEEPALIVE_S
_MAX_BATCH_BYTES = 32 << 20


@dataclass(frozen=True, slots=True)
class EventsEnv:
    """The sources of events: the local store, and the tunnels to the nodes.

    read_barrier:  waits until the store is current; raises if the leader is unreachable.
    open_stream:   sends a request to a node's daemon through its tunnel.
    """

    store: ReplicatedStore
    read_barrier: Callable[[], Awaitable[None]]
    open_stream: Callable[[str, RequestHead], Awaitable[TunnelStream]]
    clock: Clock


async def read_node(
    env: EventsEnv, node: Node, after_ns: int, query: StreamQuery
) -> AsyncGenerator[list[Update], None]:
    """Replay a node's events after `after_ns`, then follow new ones. Each outage yields one gap."""
    failures = 0
    while True:
        try:
            with closing(await _open(env, node.id, after_ns, query)) as stream:
                async with aclosing(_read_batches(stream)) as batches:
                    async for batch in batches:
                        yield convert_batch(batch, node, after_ns, query.event_filter)
                        after_ns, failures = batch.Until, 0
        except SkepError as error:
            failures += 1
            if failures == 1:
                yield [Update(_build_outage_gap(node, after_ns, error, env.clock.now_ns()))]
        await env.clock.sleep(_BACKOFF.delay_s(failures, 0.0))


async def _open(env: EventsEnv, node_id: str, after_ns: int, query: StreamQuery) -> TunnelStream:
    node = env.store.view().nodes.get(node_id)
    if node is None or node.status.State == NodeState.DOWN:
        raise Unavailable("it is down")
    request = RequestHead(
        method="GET",
        path="/skep/events",
        query=f"after={after_ns}&execs={query.event_filter.includes_execs}".encode(),
        principal=encode_principal(query.principal),
    )
    return await env.open_stream(node_id, request)


async def _read_batches(stream: TunnelStream) -> AsyncGenerator[ContainerEventBatch, None]:
    """Yield batches until the stream fails. Errors: Unavailable."""
    try:
        async with asyncio.timeout(_IDLE_TIMEOUT_S):
            status = (await stream.read_response()).status
        if status != HTTPStatus.OK:
            raise Unavailable(f"it responded with the status {status}")
        partial_line = b""
        while len(partial_line) <= _MAX_BATCH_BYTES:
            async with asyncio.timeout(_IDLE_TIMEOUT_S):
                chunk = await stream.read()
            if not chunk:
                raise Unavailable("it ended the stream")
            *lines, partial_line = (partial_line + chunk).split(b"\n")
            for line in lines:
                yield msgspec.json.decode(line, type=ContainerEventBatch)
        raise Unavailable(f"it sent more than {_MAX_BATCH_BYTES >> 20} MiB of events at once")
    except StreamBroken as error:
        raise Unavailable("the connection to it was lost") from error
    except TimeoutError as error:
        raise Unavailable(f"it was silent for {_IDLE_TIMEOUT_S:.0f} s") from error
    except (msgspec.DecodeError, UnicodeError) as error:
        raise Unavailable(f"it sent malformed events: {error}") from error


def _build_outage_gap(node: Node, after_ns: int, error: SkepError, now_ns: int) -> ClusterEvent:
    since = to_api_time(max(after_ns, node.meta.created_ns))
    message = f"cannot read the node's container events since {since}: {error.message}"
    action: GapAction = "unsupported" if isinstance(error, Conflict) else "unreachable"
    return build_gap(action, message, now_ns, node)
