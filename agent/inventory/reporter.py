"""Report this node's named volumes to the managers whenever they change."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Never

from agent.link.link import Link
from protos import calls
from skep.api.types.data.node_volumes import (
    InventoryReport,
    ReportedVolume,
    build_report,
    compute_digest,
)
from skep.process.clock import Clock
from skep.process.notifier import Notifier

_MAX_BURST_REPORTS = 20
_MIN_PAUSE_S = 0.05
_PAUSE_PER_VOLUME_S = 0.0005  # about 50 times the cost of listing a volume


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
    ) -> None:
        self._list_volumes = list_volumes
        self._changed = changed
        self._clock = clock

    async def run(self, link: Link) -> Never:
        """Report until cancelled. Errors: those of the link."""
        # Fetch the stored report's digest first: it is usually still current after a failover.
        reply = await link.call(calls.REPORT_INVENTORY, InventoryReport())
        while not reply.MaxVolumes:
            await self._clock.sleep(reply.PeriodSeconds)
            reply = await link.call(calls.REPORT_INVENTORY, InventoryReport())
        sent_digest, next_allowed_s = reply.Digest, -math.inf
        while True:
            change = self._changed.subscribe()
            try:
                volumes, limit = self._list_volumes(), reply.MaxVolumes
                report = build_report(volumes, limit)
                if (digest := compute_digest(report)) != sent_digest:
                    reply, sent_digest = await link.call(calls.REPORT_INVENTORY, report), digest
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
