"""Remove the older versions of secrets or configs according to their retention policy."""

from __future__ import annotations

from functools import partial
from typing import Any, Final, Generic

import structlog

from manager.loops.controller import RETRY_S, isolate, run_controller
from manager.loops.delay_queue import DelayQueue
from manager.secrets.core.versions import RECORDS_SCHEMA, remove_version, split_surplus
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from manager.state.core.table_types import Table
from manager.state.core.tables import CLUSTERS, REVISIONS, SERVICES, STACK_REVISIONS, TABLES, TASKS
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.cluster import Cluster
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.queries.secret_versions import VERSION_OF_LABEL, T, get_original_name
from manager.state.replicated_store import ReplicatedStore
from skep.api.labels.table.secrets import KEEP_VERSIONS
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

REMOVAL_GRACE_S: Final = 10.0
"""The time between the end of a version's last use and its removal.

`docker stack rm` lists the secrets and removes the services before it removes the secrets. Without
this delay, it would fail on a version that is already gone.
"""
_MAX_REMOVALS: Final = 50
"""Maximum number of versions removed per transaction."""


class RetentionLoop(Generic[T]):
    """Applies the retention policy whenever versions, policies or references change."""

    def __init__(self, store: ReplicatedStore, clock: Clock, table: Table[T]) -> None:
        self._store = store
        self._clock = clock
        self._table: Table[T] = table
        self._queue = DelayQueue()
        self._surplus_in_use: dict[str, str] = {}
        """Maps the id of each surplus version that is still in use to its original name."""
        self._held_until_s: dict[str, float] = {}
        """The earliest removal time of such a version. Each change to a referrer postpones it."""

    async def run(self) -> None:
        """Remove versions until cancelled."""
        tables: tuple[Table[Any], ...] = (CLUSTERS, SERVICES, REVISIONS, STACK_REVISIONS, TASKS)
        filters = map(WatchFilter, (self._table, *tables))
        await run_controller(self, self._store, self._clock, *filters)

    def resync(self, view: View) -> None:
        """Enqueue every name that has older versions."""
        self._queue, self._surplus_in_use, self._held_until_s = DelayQueue(), {}, {}
        self._enqueue_all(view)

    def on_event(self, event: StoreEvent) -> None:
        """Enqueue the names that a change may affect."""
        new, old = event.object, event.old
        if isinstance(new, Secret | Config):
            if event.action is Action.REMOVE:
                self._surplus_in_use.pop(new.id, None)
                self._held_until_s.pop(new.id, None)
                self._enqueue(get_original_name(new), REMOVAL_GRACE_S)
            elif old is None or old.spec != new.spec:
                self._enqueue(get_original_name(new), 0)
        elif isinstance(new, Cluster):
            name = KEEP_VERSIONS.name
            if old is None or old.spec.Labels.get(name) != new.spec.Labels.get(name):
                self._enqueue_all(self._store.view())
        elif self._surplus_in_use and event.action is not Action.CREATE:
            for id_ in TABLES[event.kind].indexes["content"].keys(old or new):
                if id_ in self._surplus_in_use:
                    self._held_until_s[id_] = self._clock.now_s() + REMOVAL_GRACE_S
                    self._enqueue(self._surplus_in_use[id_], REMOVAL_GRACE_S)

    async def reconcile(self) -> float:
        """Apply the policy to the names that are due."""
        for name in self._queue.pop_due(self._clock.now_s()):
            with isolate(self._table.kind, name, partial(self._enqueue, delay_s=RETRY_S)):
                await self._apply_policy(name)
        return self._queue.delay_s(self._clock.now_s())

    async def _apply_policy(self, name: str) -> None:
        view = self._store.view()
        if view.schema < RECORDS_SCHEMA:  # a removal would renumber the remaining versions
            return
        removable, in_use = split_surplus(view, self._table, name)
        self._surplus_in_use.update((version.id, name) for version in in_use)
        due_ids = set()
        for version in removable:
            if (delay_s := self._held_until_s.get(version.id, 0) - self._clock.now_s()) > 0:
                self._enqueue(name, delay_s)
            else:
                due_ids.add(version.id)
        if due_ids:
            numbers = await self._store.update(partial(self._remove_surplus, name, due_ids))
            log.info("versions.removed", kind=self._table.kind, name=name, numbers=numbers)
            self._enqueue(name, 0)

    def _remove_surplus(self, name: str, due_ids: set[str], tx: Transaction) -> list[int]:
        surplus = split_surplus(tx, self._table, name)[0]
        removable = [version for version in surplus if version.id in due_ids][:_MAX_REMOVALS]
        for version in removable:
            remove_version(tx, self._table, version)
        return [version.records[-1].number for version in removable]

    def _enqueue_all(self, view: View) -> None:
        for version in view.rows(self._table).by(label=VERSION_OF_LABEL):
            self._enqueue(get_original_name(version), 0)

    def _enqueue(self, name: str, delay_s: float) -> None:
        self._queue.add(name, self._clock.now_s() + delay_s)
