"""A manager's admission queues, and the loops that measure lag and report overload."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Final

import structlog

from manager.overload.admission import AdmissionQueue, QueueLimits
from manager.overload.core.lag import LagMeter
from manager.overload.core.lanes import Lane
from manager.reporting.metrics import Gauge
from manager.state.core.transaction import Transaction
from manager.state.queries.node_status import mark_overloaded
from manager.state.replicated_store import ReplicatedStore
from skep.process.clock import Clock, compute_poll_delay_s, wait_for_poll

log = structlog.get_logger(__name__)

MAX_REQUESTS: Final = 1000
"""The maximum number of in-flight HTTP requests per lane (request class)."""
# Each queue times out before its client: a follower waits 30 s for the leader's response, and
# an agent of release 0.2 waits 5 s for a session and 10 s for the response to a report.
_REQUEST_LIMITS: Final = QueueLimits(max_active=64, max_waiting=MAX_REQUESTS, max_wait_s=15)
_LIST_LIMITS: Final = replace(_REQUEST_LIMITS, max_active=4)
_REGISTRATION_LIMITS: Final = QueueLimits(max_active=256, max_waiting=10_000, max_wait_s=3)
_REPORT_LIMITS: Final = QueueLimits(max_active=256, max_waiting=10_000, max_wait_s=8)
_SAMPLE_INTERVAL_S: Final = 0.5
_ANNOUNCE_INTERVAL_S: Final = 2.0


class LoadMonitor:
    """Measures how long work waits: for the event loop, for a TLS handshake, or in a queue."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.meter = LagMeter()
        self.registrations = AdmissionQueue("registrations", _REGISTRATION_LIMITS, clock)
        self.task_reports = AdmissionQueue("task reports", _REPORT_LIMITS, clock)
        self.requests = {
            lane: AdmissionQueue(
                lane, _LIST_LIMITS if lane is Lane.LIST else _REQUEST_LIMITS, clock
            )
            for lane in Lane
        }
        self._queues = (self.registrations, self.task_reports, *self.requests.values())
        self._handshake_wait_s = 0.0  # the longest wait since the last sample

    async def run(self) -> None:
        """Take samples, and log when overload starts and ends, until cancelled."""
        while True:
            while not self.meter.is_overloaded:
                await self._sample()
            log.warning("manager.overloaded", lag_s=round(self.meter.lag_s, 1))
            started_s, initial_refusals = self._clock.now_s(), self._count_refusals()
            max_lag_s = 0.0
            while self.meter.is_overloaded:
                max_lag_s = max(max_lag_s, self.meter.lag_s)
                await self._sample()
            log.info(
                "manager.recovered",
                after_s=round(self._clock.now_s() - started_s),
                max_lag_s=round(max_lag_s, 1),
                refusals=self._count_refusals() - initial_refusals,
            )

    def record_handshake_wait(self, wait_s: float) -> None:
        """Record how long a TLS handshake has waited for this manager."""
        self._handshake_wait_s = max(self._handshake_wait_s, wait_s)

    def collect_gauges(self) -> Iterator[Gauge]:
        """Yield gauges for the lag, the overload state and the admission queues."""
        meter = self.meter
        yield Gauge("skep_manager_lag_seconds", "Median queueing delay.", [((), meter.lag_s)])
        yield Gauge(
            "skep_manager_overloaded",
            "1 if the manager is overloaded, otherwise 0.",
            [((), float(meter.is_overloaded))],
        )
        yield Gauge(
            "skep_manager_queue_length",
            "Number of callers waiting in the admission queue.",
            [((queue.name,), queue.waiting_count) for queue in self._queues],
            ("queue",),
        )
        yield Gauge(
            "skep_manager_queue_refusals",
            "Number of callers rejected by the admission queue since the manager started.",
            [((queue.name,), queue.refusal_count) for queue in self._queues],
            ("queue",),
        )

    async def _sample(self) -> None:
        delay_s = compute_poll_delay_s(self._clock, _SAMPLE_INTERVAL_S)
        due_s = self._clock.now_s() + delay_s
        await self._clock.sleep(delay_s)
        now_s = self._clock.now_s()
        wait_s = max(now_s - due_s, *(queue.wait_s for queue in self._queues))
        connect_wait_s = max(self._handshake_wait_s, self.registrations.wait_s)
        self._handshake_wait_s = 0.0
        self.meter.record(wait_s, now_s, connect_wait_s)

    def _count_refusals(self) -> int:
        return sum(queue.refusal_count for queue in self._queues)


async def announce_overload(
    node_id: str, store: ReplicatedStore, meter: LagMeter, clock: Clock
) -> None:
    """Set or clear the overload message in the leader's node status, until cancelled."""

    def change(tx: Transaction, *, is_overloaded: bool) -> None:
        node = tx.nodes.get(node_id)
        if node is not None and (updated := mark_overloaded(node, is_overloaded)) is not node:
            tx.nodes.update(updated)

    while True:
        await wait_for_poll(clock, _ANNOUNCE_INTERVAL_S)
        node = store.view().nodes.get(node_id)
        if node is not None and mark_overloaded(node, meter.is_overloaded) is not node:
            await store.update(partial(change, is_overloaded=meter.is_overloaded))
