"""Unlock a manager with a key from a file, as soon as the file has the right key."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import structlog

from api.errors import SkepError
from api.swarm_errors import SwarmNotLocked
from process.clock import Clock

log = structlog.get_logger(__name__)

_POLL_S = 1.0


async def unlock_by_file(
    path: Path, unlock: Callable[[str], Awaitable[None]], clock: Clock
) -> None:
    """Return when the manager is unlocked. A wrong key is tried only once."""
    tried = ""
    while True:
        try:
            text = (await asyncio.to_thread(path.read_text, "ascii", "replace")).strip()
        except OSError as error:
            log.info("manager.no_unlock_key", file=str(path), reason=error.strerror)
            text = ""
        if text and text != tried:
            tried = text
            try:
                await unlock(text)
            except SwarmNotLocked:
                return
            except SkepError as error:
                log.warning("manager.not_unlocked", file=str(path), reason=error.message)
            else:
                return
        await clock.sleep(_POLL_S)
