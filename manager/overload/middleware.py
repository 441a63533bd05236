"""Admit HTTP requests: bound the number in flight, and pace those that this manager serves."""

from __future__ import annotations

from typing import Final

from starlette.types import ASGIApp, Receive, Scope, Send

from api.access.table import find_operation
from manager.overload.core.lanes import Lane, choose_lane
from manager.overload.monitor import MAX_REQUESTS, LoadMonitor

_QUEUE_KEY: Final = "admission_queue"


class RequestLimit:
    """ASGI middleware that refuses a request if its lane has too many in flight.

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
        scope["state"][_QUEUE_KEY] = queue = self._queues[lane]
        if self._in_flight[lane] >= MAX_REQUESTS:
            raise queue.refuse()
        self._in_flight[lane] += 1
        try:
            await self._app(scope, receive, send)
        finally:
            self._in_flight[lane] -= 1


class RequestPacer:
    """ASGI middleware that starts a request's route when its turn has come.

    It runs after the leader proxy, whose read barrier releases many requests at once.
    """

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request. Errors: Overloaded."""
        async with scope["state"][_QUEUE_KEY]:
            pass  # a route that waits for a registry or a slow client must not hold up the queue
        await self._app(scope, receive, send)
