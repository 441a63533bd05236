"""Kill an HAProxy that hangs, so that it is started again.

Silence alone is no evidence: a restart would cost an overloaded proxy all its connections. A slow
worker uses a CPU, or waits for one or for the disk. A hung worker does neither, although it has a
query to answer. HAProxy's own watchdog ends a thread that spins.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final, Never

import structlog

from engine.gateway.haproxy import process
from engine.gateway.haproxy.runtime_api import RuntimeApi
from skep.process.clock import Clock
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

_QUERY_INTERVAL_S: Final = 2.0
_SAMPLE_INTERVAL_S: Final = 1.0
# Count samples rather than elapsed time, so that a pause of the whole machine is no hang.
_IDLE_SAMPLES: Final = 6


async def kill_when_hung(directory: Path, api: RuntimeApi, clock: Clock) -> Never:
    """Query the worker regularly, and kill all of HAProxy's processes whenever it hangs."""

    async def kill_once_idle() -> None:
        await wait_until_idle(partial(process.sample_worker, directory), clock)
        log.warning("gateway.proxy_hung")
        process.kill(directory)

    while True:
        await clock.sleep(_QUERY_INTERVAL_S)
        with contextlib.suppress(OSError):  # a failed query or sample is no evidence of a hang
            await wait_first(api.run(["show info"]), kill_once_idle())


async def wait_until_idle(sample: Callable[[], process.WorkerSample | None], clock: Clock) -> None:
    """Return once several samples in a row show that the worker neither runs nor tries to."""
    previous: process.WorkerSample | None = None
    idle_count = 0
    while idle_count < _IDLE_SAMPLES:
        await clock.sleep(_SAMPLE_INTERVAL_S)
        current = await asyncio.to_thread(sample)
        is_idle = current is not None and current == previous and not current.is_busy
        previous, idle_count = current, idle_count + 1 if is_idle else 0
