"""Detect tasks that support HTTP/2 but not HTTP/1.1, such as gRPC servers."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Final

import structlog

from engine.adapters.own_thread import run_in_new_thread
from engine.gateway.core.haproxy.slots import RouteSlot
from engine.networks.adapters.netns import enter_network
from skep.api.errors import SkepError
from skep.api.types.networking.gateway import TaskProtocol
from skep.process.backoff import Backoff
from skep.process.clock import Clock
from skep.process.tasks import cancel

log = structlog.get_logger(__name__)

_MAX_PARALLEL: Final = 16
_BACKOFF: Final = Backoff(0.1, 10)
_TIMEOUT_S: Final = 2
# `OPTIONS *` addresses the server as a whole, so it has no side effects on any resource.
_HTTP1_REQUEST: Final = (
    b"OPTIONS * HTTP/1.1\r\nHost: localhost\r\nUser-Agent: skep-gateway\r\n"
    b"Connection: close\r\n\r\n"
)
# The client connection preface, followed by an empty SETTINGS frame.
_HTTP2_PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\4\0\0\0\0\0"
_SETTINGS_FRAME: Final = b"\4"


class Prober:
    """Probes each task once in the background, for routes with the protocol `auto`.

    `on_result` is called with the number of the route's slot (its port and backends in HAProxy),
    the task id, and whether the task speaks HTTP/1.1.
    """

    def __init__(
        self, clock: Clock, on_result: Callable[[int, str, bool], Awaitable[None]]
    ) -> None:
        self._clock = clock
        self._on_result = on_result
        self._semaphore = asyncio.Semaphore(_MAX_PARALLEL)
        self._probes: dict[int, dict[tuple[str, str, int], asyncio.Task[None]]] = {}
        self._running: set[asyncio.Task[None]] = set()

    def probe(self, namespace: Path, slot: RouteSlot) -> None:
        """Start probes for a slot's unprobed tasks, and cancel the probes of removed tasks."""
        previous_probes, current_probes = self._probes.pop(slot.number, {}), {}
        if (route := slot.route) is not None and route.http.protocol is TaskProtocol.AUTO:
            for task_id in route.tasks.keys() - slot.speaks_http1.keys():
                target = (task_id, route.tasks[task_id], route.http.port)
                if (probe := previous_probes.pop(target, None)) is None:
                    probe = asyncio.create_task(self._run(namespace, slot.number, *target))
                    self._running.add(probe)
                    probe.add_done_callback(self._running.discard)
                current_probes[target] = probe
            self._probes[slot.number] = current_probes
        for probe in previous_probes.values():
            probe.cancel()

    async def stop(self) -> None:
        """Cancel all probes."""
        self._probes.clear()
        await cancel(*self._running)

    async def _run(
        self, namespace: Path, slot_number: int, task_id: str, address: str, port: int
    ) -> None:
        failures = 0
        while True:
            try:
                async with self._semaphore:
                    result = await _speaks_http1(namespace, address, port)
                await self._on_result(slot_number, task_id, result)
            except (OSError, SkepError) as error:
                log.debug("gateway.probe_failed", task_id=task_id, reason=str(error))
                failures += 1
                await self._clock.sleep(_BACKOFF.delay_s(failures, 0))
            else:
                return


async def _speaks_http1(namespace: Path, address: str, port: int) -> bool:
    """Return False if a task speaks only HTTP/2. Errors: OSError if it is unreachable."""
    send = partial(_send_request, namespace, address, port)

    async def answers_http1() -> bool:
        with contextlib.suppress(TimeoutError):  # some HTTP/2 servers ignore other requests
            return (await send(_HTTP1_REQUEST)).startswith(b"HTTP/")
        return False

    # An HTTP/2 server responds with a SETTINGS frame. The fourth byte of a frame is its type.
    if await answers_http1() or (await send(_HTTP2_PREFACE))[3:4] != _SETTINGS_FRAME:
        return True
    # A task that speaks both may have been starting during the first request.
    return await answers_http1()


async def _send_request(namespace: Path, address: str, port: int, request: bytes) -> bytes:
    """Return the beginning of the response; b"" if the task closes the connection."""

    def open_socket() -> socket.socket:
        enter_network(namespace)
        return socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)

    loop = asyncio.get_running_loop()
    with await run_in_new_thread(open_socket) as connection:
        connection.settimeout(0)
        async with asyncio.timeout(_TIMEOUT_S):
            await loop.sock_connect(connection, (address, port))
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                await loop.sock_sendall(connection, request)
                return await loop.sock_recv(connection, 65536)
        except ConnectionError:
            return b""
