"""The standby server's watch over the gateway's connections."""

from __future__ import annotations

from pathlib import Path

import structlog

from engine.gateway.haproxy import dead_connections
from skep.process.clock import SystemClock
from skep.process.logs import configure_logging

log = structlog.get_logger(__name__)


async def watch(directory: Path, namespace: Path) -> None:
    """Abort the gateway's connections to unresponsive nodes, until cancelled."""
    configure_logging("error", "text")
    try:
        await dead_connections.watch_without_daemon(directory, namespace, SystemClock())
    except Exception:  # keep serving DNS; the next daemon copies this error to its own log
        log.exception("standby.gateway_not_watched")
