"""Start and kill HAProxy from the event loop, and wait for its processes."""

from __future__ import annotations

import asyncio
import contextlib
import os
from functools import partial
from pathlib import Path
from typing import Final

from engine.adapters.own_thread import run_in_new_thread
from engine.gateway.haproxy import files, process
from engine.gateway.haproxy.runtime_api import RuntimeApi, parse_info
from engine.runtime.adapters import pidfd
from skep.process import linux
from skep.process.clock import Clock
from skep.process.tasks import finish_in_thread

_START_TIMEOUT_S: Final = 15
_POLL_S: Final = 0.02


class HaProxyLauncher:
    """Runs the blocking functions of `process.py`, and waits until they have taken effect."""

    def __init__(self, directory: Path, api: RuntimeApi, clock: Clock, cgroup: str) -> None:
        self._directory = directory
        self._api = api
        self._clock = clock
        self._cgroup = cgroup
        self._binary = ""
        self._namespace = Path()

    async def prepare(self, namespace: Path) -> None:
        """Find HAProxy and create its directory; kill a proxy that runs in another namespace."""
        self._binary = await asyncio.to_thread(process.find_binary)
        self._namespace = namespace
        await finish_in_thread(files.prepare, self._directory)
        if not process.is_in_namespace(self._directory, namespace):
            await self.kill()

    async def wait_for_worker(self, config_hash: str = "") -> None:
        """Start HAProxy if it is not running, and wait until the master and a worker respond.

        If `config_hash` is given, wait for a worker that has loaded that configuration.
        """
        ensure_running = partial(
            process.ensure_running, self._directory, self._binary, self._namespace, self._cgroup
        )
        deadline_s = self._clock.now_s() + _START_TIMEOUT_S
        while self._clock.now_s() < deadline_s:
            if not process.is_running(self._directory):
                await run_in_new_thread(ensure_running)
            with contextlib.suppress(ConnectionError, FileNotFoundError):
                pid, loaded_hash = parse_info((await self._api.run(["show info"]))[0])
                if config_hash in ("", loaded_hash) and pid in await self._api.list_worker_pids():
                    return
            await self._clock.sleep(_POLL_S)
        alert = await asyncio.to_thread(files.read_first_alert, self._directory)
        raise OSError(f"HAProxy does not start: {alert or 'no error was logged'}")

    async def kill(self) -> None:
        """Kill all of HAProxy's processes, and wait until they are gone."""
        async with asyncio.timeout(_START_TIMEOUT_S):
            while process.is_running(self._directory):
                process.kill(self._directory)
                await self._clock.sleep(_POLL_S)


async def wait_for_exit(pid: int, timeout_s: float) -> bool:
    """Wait up to `timeout_s` for a process to exit, and return whether it did.

    The timeout lets the caller notice that a reload has replaced the worker.
    """
    try:
        descriptor = linux.pidfd_open(pid)
    except ProcessLookupError:
        return True
    try:
        async with asyncio.timeout(timeout_s):
            await pidfd.wait_for_exit(descriptor)
    except TimeoutError:
        return False
    finally:
        os.close(descriptor)
    return True
