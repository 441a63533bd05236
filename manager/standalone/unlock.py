"""`--unlock-key-file`: poll a file until it contains the key that unlocks this manager."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import structlog

from skep.api.errors import SkepError
from skep.api.swarm_errors import SwarmNotLocked
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_POLL_INTERVAL_S = 1.0


async def unlock_from_file(
    path: Path, unlock: Callable[[str], Awaitable[None]], clock: Clock
) -> None:
    """Poll the file until the manager is unlocked. A wrong key is tried only once."""
    last_tried_key = ""
    while True:
        try:
            key = (await asyncio.to_thread(path.read_text, "ascii", "replace")).strip()
        except OSError as error:
            log.info("manager.no_unlock_key", file=str(path), reason=error.strerror)
            key = ""
        if key and key != last_tried_key:
            last_tried_key = key
            try:
                await unlock(key)
            except SwarmNotLocked:
                return
            except SkepError as error:
                log.warning("manager.not_unlocked", file=str(path), reason=error.message)
            else:
                return
        await clock.sleep(_POLL_INTERVAL_S)
