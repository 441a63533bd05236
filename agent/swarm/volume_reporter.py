"""Report this node's named volumes to the managers whenever they change."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Never

import structlog

from agent.ports.dispatcher import DispatcherClient
from skep.api.errors import SkepError
from skep.api.types.node_volumes import (
    InventoryReport,
    ReportedVolume,
    build_report,
    compute_digest,
)
from skep.process.backoff import RandomSource
from skep.process.clock import Clock
from skep.process.notifier import Notifier

log = structlog.get_logger(__name__)

_MAX_BURST_REPORTS = 20
_MIN_PAUSE_S = 0.05
_PAUSE_PER_VOLUME_S = 0.0005  # about 50 times the cost of listing a volume
_RETRY_S = 30.0


class VolumeReporter:
    """Reports changes immediately, rate-limited by a token bucket whose period the leader sets.

    list_volumes:  returns the named volumes, the most important first.
    changed:       is notified when a volume is created, changed or removed.
    """

    def __init__(
        self,
        list_volumes: Callable[[], list[ReportedVolume]],
        changed: Notifier,
        clock: Clock,
        random: RandomSource,
    ) -> None:
        self._list_volumes = list_volumes
        self._changed = changed
        self._clock = clock
        self._random = random

    async def run(self, dispatcher: DispatcherClient) -> Never:
        """Report until cancelled. Errors are not fatal, because older managers reject reports."""
        while True:
            try:
                await self._report_changes(dispatcher)
            except SkepError as error:
                log.debug("volumes.not_reported", error=error.message)
            await self._clock.sleep(_RETRY_S * (1 + self._random()))

    async def _report_changes(self, dispatcher: DispatcherClient) -> Never:
        # Fetch the stored report's digest first: it is usually still current after a failover.
        reply = await dispatcher.report_inventory(InventoryReport())
        while not reply.MaxVolumes:
            await self._clock.sleep(reply.PeriodSeconds)
            reply = await dispatcher.report_inventory(InventoryReport())
        sent_digest, next_allowed_s = reply.Digest, -math.inf
        while True:
            change = self._changed.subscribe()
            try:
                volumes, limit = self._list_volumes(), reply.MaxVolumes
                report = build_report(volumes, limit)
                if (digest := compute_digest(report)) != sent_digest:
                    reply, sent_digest = await dispatcher.report_inventory(report), digest
                    period_s = reply.PeriodSeconds
                    next_allowed_s = (
                        max(next_allowed_s, self._clock.now_s() - _MAX_BURST_REPORTS * period_s)
                        + period_s
                    )
                if reply.MaxVolumes == limit:
                    await change
            finally:
                change.cancel()
            pause_s = _MIN_PAUSE_S + len(volumes) * _PAUSE_PER_VOLUME_S
            await self._clock.sleep(max(pause_s, next_allowed_s - self._clock.now_s()))
