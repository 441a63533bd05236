"""Send the node's health report to the leader."""

from __future__ import annotations

import math
from typing import Final, Never

import msgspec

from agent.health.monitor import HealthMonitor
from agent.link.link import Link
from protos import calls
from protos.skep.v1.dispatcher_pb2 import ReportHealthRequest, ReportHealthResponse
from skep.process.clock import wait_for_poll

_POLL_INTERVAL_S: Final = 1.0
_INCOMPLETE_POLL_INTERVAL_S: Final = 0.1  # `skep status` waits for the complete report


class HealthReporter:
    """Sends a session's report after each change, and repeats it, since silence proves nothing."""

    def __init__(self, monitor: HealthMonitor, link: Link) -> None:
        self._monitor = monitor
        self._link = link
        self._repeat_at_s = math.inf

    async def run(self) -> Never:
        """Report until cancelled."""
        await self._spread()
        await self._link.report(
            calls.REPORT_HEALTH,
            self._build,
            self._wait_until_due,
            repeats=True,
            on_response=self._on_response,
        )

    async def _build(self) -> ReportHealthRequest:
        return ReportHealthRequest(
            session_id=self._link.session_id,
            report=self._encode_report(),
            pending_check=self._monitor.find_pending_check(),
            age_ms=round(self._monitor.get_age_s() * 1000),
        )

    def _encode_report(self) -> bytes:
        return msgspec.msgpack.encode(self._monitor.build_report())

    def _on_response(self, response: ReportHealthResponse) -> None:
        self._monitor.hostnames = dict(response.hostnames)
        self._repeat_at_s = self._link.clock.now_s() + (response.period_ms / 1000 or math.inf)

    async def _wait_until_due(self, sent: ReportHealthRequest) -> None:
        clock = self._link.clock
        interval_s = _INCOMPLETE_POLL_INTERVAL_S if sent.pending_check else _POLL_INTERVAL_S
        while clock.now_s() < self._repeat_at_s:
            await wait_for_poll(clock, interval_s)
            interval_s = min(1.5 * interval_s, _POLL_INTERVAL_S)
            current = self._encode_report(), self._monitor.find_pending_check()
            if current != (sent.report, sent.pending_check):
                await self._spread()
                return

    async def _spread(self) -> None:
        if jitter_s := self._monitor.jitter_s:
            await self._link.clock.sleep(jitter_s * self._link.random())
