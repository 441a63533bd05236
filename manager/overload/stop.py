"""Shut down within a fixed time after a signal, even if the event loop is busy."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from contextlib import suppress
from typing import Final, NoReturn

import structlog

log = structlog.get_logger(__name__)

STOP_TIMEOUT_S: Final = 8.0
"""The shutdown timeout. It must be under ten seconds, after which the daemon kills the manager."""
_LOG_TIMEOUT_S: Final = 1.0


def stop_on_signal(timeout_s: float = STOP_TIMEOUT_S) -> asyncio.Event:
    """Return an event that is set on SIGTERM or SIGINT.

    If the process is still running `timeout_s` seconds after the signal, it is forced to exit.
    The handlers use `signal.signal`, not the event loop, so they run even during a long callback.
    """
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()

    def on_signal(*_: object) -> None:
        remaining_s, _interval_s = signal.getitimer(signal.ITIMER_REAL)
        if not remaining_s and not loop.is_closed():
            signal.setitimer(signal.ITIMER_REAL, timeout_s)
            loop.call_soon_threadsafe(stop.set)

    signal.signal(signal.SIGALRM, _exit_now)
    for signum in (signal.SIGTERM, signal.SIGINT):
        signal.signal(signum, on_signal)
    return stop


def exit_without_finalization(exit_code: int) -> NoReturn:
    """Exit after the event loop has ended.

    Interpreter finalization is skipped, because it is slow when the cluster state is large. It also
    removes the SIGALRM handler, so the shutdown timer would kill the process.
    """
    with suppress(OSError):
        sys.stdout.flush()
        sys.stderr.flush()
    os._exit(exit_code)


def _exit_now(*_: object) -> None:
    """Exit without clean-up. Every acknowledged write is on disk already."""
    # Logging may block, or deadlock with the interrupted code, so set a second timer to exit.
    signal.signal(signal.SIGALRM, lambda *_: os._exit(0))
    signal.setitimer(signal.ITIMER_REAL, _LOG_TIMEOUT_S)
    try:
        log.warning("manager.stop_forced")
    finally:
        os._exit(0)
