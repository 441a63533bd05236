"""Measure the sizes of volumes in the background, so that a huge one does not delay a listing."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, NamedTuple

import structlog

from skep.api.errors import SkepError
from skep.api.types.data.node_volumes import ReportedVolume, VolumeStorage
from skep.api.types.data.volume_listing import MeasuredVolume
from skep.process.clock import Clock
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

WAIT_S: Final = 2.0
MIN_LIFETIME_S: Final = 10.0
LIFETIME_FACTOR: Final = 50
"""A sample lasts this many times as long as it took, which bounds the load on the disk."""
_MAX_CONCURRENT: Final = 2
_MAX_SAMPLES: Final = 20_000


class _Sample(NamedTuple):
    size_bytes: int | None
    duration_s: float
    expires_s: float


_NO_SAMPLE: Final = _Sample(None, 0.0, float("-inf"))


class VolumeMeter:
    """Caches the sizes of a node's volumes. A volume that is created again is measured again."""

    def __init__(self, measure: Callable[[str], Awaitable[int]], clock: Clock) -> None:
        self._measure = measure
        self._clock = clock
        self._samples: dict[ReportedVolume, _Sample] = {}
        self._running: dict[ReportedVolume, asyncio.Task[None]] = {}
        self._slots = asyncio.Semaphore(_MAX_CONCURRENT)

    async def add_sizes(self, volumes: Sequence[ReportedVolume]) -> list[MeasuredVolume]:
        """Return the volumes within `WAIT_S`; a slow one has its previous size, or none."""
        now_s = self._clock.now_s()
        due = [
            volume
            for volume in volumes
            if volume.Storage == VolumeStorage.LOCAL and self._get(volume).expires_s <= now_s
        ]
        for volume in sorted(due, key=lambda volume: self._get(volume).duration_s):
            if volume not in self._running:
                self._running[volume] = asyncio.create_task(self._take_sample(volume))
        if due:
            tasks = [self._running[volume] for volume in due]
            await wait_first(asyncio.wait(tasks), self._clock.sleep(WAIT_S))
        return [MeasuredVolume(Volume=v, Size=self._get(v).size_bytes) for v in volumes]

    def _get(self, volume: ReportedVolume) -> _Sample:
        return self._samples.get(volume, _NO_SAMPLE)

    async def _take_sample(self, volume: ReportedVolume) -> None:
        try:
            async with self._slots:
                started_s = self._clock.now_s()
                size_bytes = await self._try_measure(volume.Name)
        finally:
            del self._running[volume]
        now_s = self._clock.now_s()
        lifetime_s = max(MIN_LIFETIME_S, (now_s - started_s) * LIFETIME_FACTOR)
        self._samples.pop(volume, None)
        self._samples[volume] = _Sample(size_bytes, now_s - started_s, now_s + lifetime_s)
        if len(self._samples) > _MAX_SAMPLES:
            del self._samples[next(iter(self._samples))]

    async def _try_measure(self, name: str) -> int | None:
        try:
            return await self._measure(name)
        except (OSError, RecursionError, SkepError) as error:
            log.info("volume.not_measured", volume=name, reason=str(error))
            return None
