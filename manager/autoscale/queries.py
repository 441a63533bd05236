"""Run the Prometheus queries of autoscaled services in the background."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import Final

import structlog

from manager.autoscale.core.reading import Reading, read_query_value
from manager.outbound.credentials import read_credentials
from manager.outbound.metrics_provider import MetricsProvider
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import SkepError
from skep.api.labels.autoscale import AutoscalePolicy
from skep.api.types.cluster.autoscale import Metric
from skep.process.clock import Clock
from skep.process.printable import sanitize_line
from skep.process.tasks import cancel

log = structlog.get_logger(__name__)

INTERVAL_S: Final = 5.0


@dataclass(slots=True)
class _Poll:
    policy: AutoscalePolicy
    task: asyncio.Task[None]
    reading: Reading


class QueryPoller:
    """Polls each service's query in its own task, so that a slow server delays no other query."""

    def __init__(self, store: ReplicatedStore, clock: Clock, provider: MetricsProvider) -> None:
        self._store = store
        self._clock = clock
        self._provider = provider
        self._polls: dict[str, _Poll] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    def set_policy(self, service_id: str, policy: AutoscalePolicy | None) -> None:
        """Start, restart or stop polling for a service."""
        if (poll := self._polls.get(service_id)) is not None:
            if poll.policy == policy:
                return
            self._polls.pop(service_id).task.cancel()
        if policy is not None and policy.query:
            task = asyncio.create_task(self._poll(service_id, policy))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
            unknown = Reading(metric=Metric.QUERY, target=policy.query_target, note="no result yet")
            self._polls[service_id] = _Poll(policy, task, unknown)

    def read(self, service_id: str) -> Reading:
        """Return the latest result of a service's query."""
        return self._polls[service_id].reading

    async def stop(self) -> None:
        """Stop all polls."""
        self._polls.clear()
        await cancel(*self._tasks)

    async def _poll(self, service_id: str, policy: AutoscalePolicy) -> None:
        while True:
            try:
                reading = await self._query(service_id, policy)
            except SkepError as error:
                reading = _build_failure(policy, error.message)
            except Exception as error:  # keep polling; the fallback count applies meanwhile
                log.exception("autoscale.query_failed", service_id=service_id)
                reading = _build_failure(policy, f"internal error: {type(error).__name__}")
            self._polls[service_id].reading = reading
            await self._clock.sleep(INTERVAL_S)

    async def _query(self, service_id: str, policy: AutoscalePolicy) -> Reading:
        view = self._store.view()
        labels = view.services.require(service_id).spec.Labels
        credentials = read_credentials(view, labels, policy.prometheus_secret)
        value = await self._provider.query(policy.prometheus, policy.query, credentials)
        return read_query_value(value, policy.query_target)


def _build_failure(policy: AutoscalePolicy, message: str) -> Reading:
    return Reading(metric=Metric.QUERY, target=policy.query_target, error=sanitize_line(message))
