"""A manager's tunnels, by node. A tunnel is set up on demand by the first stream to its node."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager

from protos.skep.v1.tunnel_pb2 import RequestHead
from protos.tunnel import Multiplexer, TunnelStream
from skep.api.errors import Unavailable
from skep.process.backoff import Backoff
from skep.process.notifier import Notifier

OpenStream = Callable[[str, RequestHead], Awaitable[TunnelStream]]
"""The signature of `Tunnels.open`."""

MAX_STREAMS_PER_NODE = 1000
# Long enough for an election, and for the node to register with the new leader.
_ORDER_TIMEOUT_S = 4.0
_DIAL_TIMEOUT_S = 10.0
_BACKOFF = Backoff(initial_s=0.05, max_s=0.5)


class Tunnels:
    """Opens streams to nodes.

    address:    this manager's address, which the nodes dial.
    order_dial: asks the leader to tell a node to dial an address.
    """

    def __init__(self, address: str, order_dial: Callable[[str, str], Awaitable[None]]) -> None:
        self._address = address
        self._order_dial = order_dial
        self._by_node: dict[str, Multiplexer] = {}
        self._dials: dict[str, asyncio.Task[None]] = {}
        self._accepted = Notifier()

    async def open(self, node_id: str, request: RequestHead) -> TunnelStream:
        """Send a request to a node on a new stream, which the caller must close.

        Errors:  Unavailable; Conflict if the node or the leader runs a release without tunnels.
        """
        while (tunnel := self._find(node_id)) is None:
            await asyncio.shield(self._dials.get(node_id) or self._start_dial(node_id))
        if len(tunnel) >= MAX_STREAMS_PER_NODE:
            raise Unavailable(
                f"this manager has {MAX_STREAMS_PER_NODE} streams to it, which is the limit; "
                "close some, or use another manager"
            )
        return tunnel.open(request)

    @contextmanager
    def accept(self, node_id: str) -> Iterator[Multiplexer]:
        """Use a tunnel that an authenticated node has opened, for the duration of the block."""
        tunnel = self._by_node[node_id] = Multiplexer()
        self._accepted.notify()
        try:
            yield tunnel
        finally:
            tunnel.close()
            if self._by_node.get(node_id) is tunnel:
                del self._by_node[node_id]

    def _find(self, node_id: str) -> Multiplexer | None:
        tunnel = self._by_node.get(node_id)
        return None if tunnel is None or tunnel.is_closed else tunnel

    def _start_dial(self, node_id: str) -> asyncio.Task[None]:
        """Request a tunnel in a separate asyncio task, which all requests for the node share."""

        def on_done(task: asyncio.Task[None]) -> None:
            del self._dials[node_id]
            if not task.cancelled():
                task.exception()  # mark it as retrieved, in case all waiters were cancelled

        dial = self._dials[node_id] = asyncio.create_task(self._dial(node_id))
        dial.add_done_callback(on_done)
        return dial

    async def _dial(self, node_id: str) -> None:
        await self._request_dial_with_retries(node_id)
        try:
            async with asyncio.timeout(_DIAL_TIMEOUT_S):
                await self._accepted.wait_for(lambda: self._find(node_id) is not None)
        except TimeoutError as error:
            raise Unavailable(
                f"it did not connect to this manager within {_DIAL_TIMEOUT_S:.0f} s; "
                f"check that it can reach {self._address}"
            ) from error

    async def _request_dial_with_retries(self, node_id: str) -> None:
        now_s = asyncio.get_running_loop().time
        deadline_s, failures = now_s() + _ORDER_TIMEOUT_S, 0
        while True:
            try:
                return await self._order_dial(node_id, self._address)
            except Unavailable:
                if now_s() > deadline_s:
                    raise
            failures += 1
            await asyncio.sleep(_BACKOFF.delay_s(failures, 0.0))
