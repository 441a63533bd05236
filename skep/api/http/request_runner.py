"""Run the requests of one connection in one task: a new task costs a tenth of a small request."""

from __future__ import annotations

import asyncio

from uvicorn._types import ASGI3Application
from uvicorn.protocols.http.httptools_impl import RequestResponseCycle


class RequestRunner:
    """Starts requests in the task of the previous request, if that task is idle.

    A request that arrives while the previous one still cleans up gets a new task. A task that was
    cancelled serves no further request.

    tasks: the server's tasks, for which its shutdown waits.
    """

    def __init__(
        self, app: ASGI3Application, loop: asyncio.AbstractEventLoop, tasks: set[asyncio.Task[None]]
    ) -> None:
        self._app = app
        self._loop = loop
        self._tasks = tasks
        self._idle: asyncio.Future[RequestResponseCycle | None] | None = None
        self._is_closed = False

    def start(self, cycle: RequestResponseCycle) -> None:
        """Serve a request, from the next iteration of the event loop on."""
        idle, self._idle = self._idle, None
        if idle is not None and not idle.done():
            idle.set_result(cycle)
            return
        task = self._loop.create_task(self._serve(cycle))
        task.add_done_callback(self._tasks.discard)
        self._tasks.add(task)

    def close(self) -> None:
        """End each task once it is idle."""
        self._is_closed = True
        if self._idle is not None and not self._idle.done():
            self._idle.set_result(None)

    async def _serve(self, cycle: RequestResponseCycle | None) -> None:
        task = asyncio.current_task()
        assert task is not None
        while cycle is not None:
            await cycle.run_asgi(self._app)
            if self._is_closed or self._idle is not None or task.cancelling():
                return
            self._idle = idle = self._loop.create_future()
            cycle = await idle
