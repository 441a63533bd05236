"""Deduplicate concurrent downloads and uploads of the same blob, and limit their concurrency."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Protocol

from engine.settings import LiveSettings, Settings

ReportBytes = Callable[[int], None]


class TransferListener(Protocol):
    """Receives the progress of a transfer."""

    def on_queued(self) -> None:
        """Report that the transfer is waiting because of the concurrency limit."""

    def on_progress(self, current: int) -> None:
        """Report the bytes transferred so far."""


@dataclass(slots=True)
class _Transfer:
    task: asyncio.Task[None]
    listeners: list[TransferListener] = field(default_factory=list)
    is_queued: bool = False
    is_abandoned: bool = False


def get_download_limit(settings: Settings) -> int:
    """Return the maximum number of concurrent downloads."""
    return settings.max_concurrent_downloads


def get_upload_limit(settings: Settings) -> int:
    """Return the maximum number of concurrent uploads."""
    return settings.max_concurrent_uploads


class Transfers:
    """Tracks running transfers by key, and limits how many run concurrently."""

    def __init__(
        self, settings: LiveSettings, get_limit: Callable[[Settings], int] = get_download_limit
    ) -> None:
        self._settings = settings
        self._get_limit = get_limit
        self._running: dict[str, _Transfer] = {}
        self._limit = 0
        self._semaphore = asyncio.Semaphore(0)

    async def run_or_join(
        self,
        key: str,
        transfer_blob: Callable[[ReportBytes], Awaitable[None]],
        listener: TransferListener,
    ) -> None:
        """Run `transfer_blob`, or join the running transfer with the same key; wait for it.

        The transfer is cancelled when its last waiting caller is cancelled.

        Errors:  any error of the transfer, raised in all callers.
        """
        while (transfer := self._running.get(key)) is not None and transfer.is_abandoned:
            await asyncio.wait([transfer.task])
        if transfer is None:
            transfer = _Transfer(asyncio.create_task(self._run(key, transfer_blob)))
            self._running[key] = transfer
        transfer.listeners.append(listener)
        if transfer.is_queued:
            listener.on_queued()
        try:
            await asyncio.shield(transfer.task)
        finally:
            transfer.listeners.remove(listener)
            if not transfer.listeners and not transfer.task.done():
                transfer.is_abandoned = True
                transfer.task.cancel()
                await asyncio.wait([transfer.task])

    async def close(self) -> None:
        """Cancel all transfers, and wait until they have stopped."""
        tasks = [transfer.task for transfer in self._running.values()]
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)

    async def _run(self, key: str, transfer_blob: Callable[[ReportBytes], Awaitable[None]]) -> None:
        transfer = self._running[key]

        def report(current: int) -> None:
            for listener in transfer.listeners:
                listener.on_progress(current)

        try:
            semaphore = self._get_semaphore()
            if semaphore.locked():
                transfer.is_queued = True
                for listener in transfer.listeners:
                    listener.on_queued()
            async with semaphore:
                transfer.is_queued = False
                await transfer_blob(report)
        finally:
            del self._running[key]

    def _get_semaphore(self) -> asyncio.Semaphore:
        """Return the semaphore; replace it if a reload has changed the limit."""
        limit = max(1, self._get_limit(self._settings.current))
        if limit != self._limit:
            self._limit, self._semaphore = limit, asyncio.Semaphore(limit)
        return self._semaphore
