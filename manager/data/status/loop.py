"""The leader's loop that turns the problems of backups into alerts for a webhook."""

from __future__ import annotations

import asyncio
from typing import Final

from manager.data.status.core.alerts import plan_alerts
from manager.loops.controller import NEVER, StatelessController, run_controller
from manager.rollouts.notifications.core.labels import has_webhook_labels
from manager.state.core.query import View
from manager.state.core.tables import (
    ALERTS,
    BACKUP_REPOSITORIES,
    CLUSTERS,
    SERVICES,
    VOLUME_BACKUPS,
)
from manager.state.core.watch import WatchFilter
from manager.state.objects.service import Service
from manager.state.replicated_store import ReplicatedStore
from skep.api.labels.table.notifications import BACKUP_RECEIVER
from skep.process.clock import Clock

_PERIOD_S: Final = 20.0
"""How soon a problem is noticed that only the passing of time causes."""
_DEBOUNCE_S: Final = 1.0


class AlertLoop(StatelessController):
    """Compares the problems with the stored alerts. Without a webhook it does no work."""

    def __init__(self, store: ReplicatedStore, clock: Clock) -> None:
        self._store = store
        self._clock = clock

    async def run(self) -> None:
        """Keep the alerts current until cancelled."""
        tables = (ALERTS, BACKUP_REPOSITORIES, CLUSTERS, VOLUME_BACKUPS)
        filters = [WatchFilter(table) for table in tables]
        services = WatchFilter(SERVICES, where=_has_webhook)
        await run_controller(self, self._store, self._clock, *filters, services)

    async def reconcile(self) -> float:
        """Start and end alerts."""
        if not _is_needed(self._store.view()):
            return NEVER
        await self._clock.sleep(_DEBOUNCE_S)
        # A new leader's view may be outdated, and would announce a problem that has ended.
        view, now_ns = await self._store.read_current(), self._store.now_ns()
        if changes := await asyncio.to_thread(lambda: [*plan_alerts(view, now_ns)]):
            await self._store.batch(changes)
        return _PERIOD_S


def _has_webhook(service: Service) -> bool:
    return has_webhook_labels(BACKUP_RECEIVER, service.spec.Labels)


def _is_needed(view: View) -> bool:
    labels = BACKUP_RECEIVER.address, BACKUP_RECEIVER.secret
    return (
        len(view.alerts) > 0
        or any(has_webhook_labels(BACKUP_RECEIVER, c.spec.Labels) for c in view.clusters)
        or any(view.services.count(label=label.name) for label in labels)
    )
