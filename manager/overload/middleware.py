"""Admission control for HTTP requests: limit the number in flight, and pace their handlers.

Each request belongs to a *lane*, a request class with its own queue (see core/lanes.py).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from contextlib import ExitStack
from typing import Final

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from manager.overload.admission import AdmissionQueue
from manager.overload.core.lanes import Lane, choose_lane
from manager.overload.monitor import MAX_REQUESTS, LoadMonitor
from skep.api.access.table import find_operation
from skep.api.http.hijack import get_connection

_LANE_KEY: Final = "lane"
_SLOW_READER_TIMEOUT_S: Final = 2.0


class RequestLimit:
    """ASGI middleware that rejects a request if its lane has too many requests in flight.

    It runs before the leader proxy, so it also counts the requests that wait for the leader.
    """

    def __init__(self, app: ASGIApp, load: LoadMonitor) -> None:
        self._app = app
        self._queues = load.requests
        self._in_flight = dict.fromkeys(Lane, 0)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request. Errors: Overloaded."""
        match = find_operation(scope["method"], scope["path"])
        lane = choose_lane(None if match is None else match[0])
        scope["state"][_LANE_KEY] = lane
        if self._in_flight[lane] >= MAX_REQUESTS:
            raise self._queues[lane].refuse()
        self._in_flight[lane] += 1
        try:
            await self._app(scope, receive, send)
        finally:
            self._in_flight[lane] -= 1


class RequestPacer:
    """ASGI middleware that passes a request to its route once it is admitted.

    It runs after the leader proxy, whose read barrier releases many requests at once.
    """

    def __init__(self, app: ASGIApp, load: LoadMonitor) -> None:
        self._app = app
        self._queues = load.requests

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Serve one request. Errors: Overloaded."""
        lane = scope["state"][_LANE_KEY]
        if lane is not Lane.LIST and self._queues[lane].can_admit_now():
            return self._app(scope, receive, send)
        return self._serve_when_admitted(lane, scope, receive, send)

    async def _serve_when_admitted(
        self, lane: Lane, scope: Scope, receive: Receive, send: Send
    ) -> None:
        queue = self._queues[lane]
        await queue.enter()
        if lane is Lane.LIST:
            await self._serve_list(queue, scope, receive, send)
        else:
            queue.leave()  # a slow handler, such as a registry call, must not block the queue
            await self._app(scope, receive, send)

    async def _serve_list(
        self, queue: AdmissionQueue, scope: Scope, receive: Receive, send: Send
    ) -> None:
        """Serve a list request, holding a queue slot until it ends or the client stops reading.

        A large response uses a time slice per event loop iteration, so only a few may run at once.
        """
        with ExitStack() as slot:
            slot.callback(queue.leave)
            if (connection := get_connection(scope)) and connection.disconnected.is_set():
                raise ConnectionResetError("the client has not waited for its turn")

            async def send_releasing_slot_if_slow(message: Message) -> None:
                timer = asyncio.get_running_loop().call_later(_SLOW_READER_TIMEOUT_S, slot.close)
                try:
                    await send(message)
                finally:
                    timer.cancel()

            await self._app(scope, receive, send_releasing_slot_if_slow)
