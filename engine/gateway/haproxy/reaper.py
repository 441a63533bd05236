"""Abort the gateway's connections to tasks that the daemon has removed."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Final, Never

import structlog

from engine.adapters.own_thread import run_in_new_thread
from engine.gateway.haproxy.dead_connections import (
    SLOW_POLL_S,
    abort_dead_connections,
    compute_poll_delay_s,
)
from engine.gateway.haproxy.tcp_sockets import abort_connections_to
from engine.gateway.haproxy.worker import HaProxyWorker
from skep.process.clock import Clock
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

_FAST_POLL_S: Final = 0.1
_FAST_POLLS: Final = 20


class DeadConnectionReaper:
    """Polls open connections to removed tasks, and aborts those that are dead."""

    def __init__(self, clock: Clock, get_worker: Callable[[], HaProxyWorker | None]) -> None:
        self._clock = clock
        self._get_worker = get_worker
        self._routes_changed = asyncio.Event()

    def notify_routes_changed(self) -> None:
        """Wake the reaper after a route change, which may have removed tasks."""
        self._routes_changed.set()

    async def run(self, namespace: Path) -> Never:
        """Abort dead connections until cancelled."""
        while True:
            await self._routes_changed.wait()
            try:
                await self._poll(namespace)
            except OSError as error:
                log.info("gateway.connections_not_checked", reason=str(error))

    async def _poll(self, namespace: Path) -> None:
        polls = 0
        while True:
            if self._routes_changed.is_set():
                self._routes_changed.clear()
                polls = 0
            worker = self._get_worker()
            if worker is None or not (servers := await worker.list_busy_disabled_servers()):
                return
            started_s = self._clock.now_s()
            if count := await abort_dead_connections(worker.api, namespace, servers):
                log.info("gateway.connections_aborted", count=count)
            polls += 1
            await self._clock.sleep(
                compute_poll_delay_s(_FAST_POLL_S, self._clock.now_s() - started_s)
            )
            if polls >= _FAST_POLLS:
                await wait_first(self._clock.sleep(SLOW_POLL_S), self._routes_changed.wait())


async def abort_task_connections(namespace: Path, addresses: Collection[str]) -> None:
    """Abort the connections that the gateway has opened to these tasks, even if they respond."""
    try:
        await run_in_new_thread(lambda: abort_connections_to(namespace, addresses))
    except OSError as error:
        log.warning("gateway.connections_not_aborted", reason=str(error))
