"""The leader's loop that keeps standby copies, and starts takeovers."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Final, TypeAlias

import structlog

from manager.data.core.standby_plans import StandbyPlan, list_standby_plans
from manager.data.standby.core.passes import is_taken
from manager.data.standby.core.placement import place_copies, store_placement
from manager.data.standby.core.takeover import explain_delay, is_takeover_due, iter_left_data
from manager.data.standby.passes import CopyUpdater, StandbyEnv, delete_copy
from manager.data.standby.takeover import compare_left_data, take_over
from manager.loops.controller import NEVER, run_controller, wait_for_object
from manager.state.core.additions import KINDS
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import (
    ACCESS_SETTINGS,
    CLAIMS,
    NODE_VOLUMES,
    NODES,
    SERVICES,
    STANDBY_COPIES,
    VOLUME_OPERATIONS,
)
from manager.state.core.watch import WatchFilter
from manager.state.objects.access import AccessSettings
from manager.state.objects.claim import Claim
from manager.state.objects.service import Service
from manager.state.queries.node_status import is_up
from skep.api.errors import SkepError
from skep.api.ids import new_object_id
from skep.api.labels.standby_copies import map_standby_labels
from skep.process.backoff import Backoff
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

_Job: TypeAlias = Callable[[], Awaitable[None]]

_MIN_INTERVAL_S: Final = 0.5
_MAX_INTERVAL_S: Final = 3.0
_BACKOFF: Final = Backoff(initial_s=1.0, max_s=30.0)


class StandbyLoop:
    """Places the copies, and runs each update, deletion, takeover and comparison in a task."""

    def __init__(self, env: StandbyEnv) -> None:
        self._env = env
        self._group = asyncio.TaskGroup()
        self._plans: list[StandbyPlan] | None = None
        self._current: dict[str, StandbyPlan] = {}
        self._running: set[str] = set()
        self._failures: dict[str, int] = {}
        self._next_s = float("-inf")

    async def run(self) -> None:
        """Wait for the first standby label or copy, and then work until cancelled."""
        store = self._env.store
        await wait_first(
            wait_for_object(store, SERVICES, lambda s: bool(map_standby_labels(s.spec))),
            wait_for_object(store, STANDBY_COPIES, lambda _: True),
            wait_for_object(store, VOLUME_OPERATIONS, lambda o: o.takes_standby_copy),
        )
        # A new leader's view can lack a restore that its predecessor has stored.
        await store.read_current()
        tables = (SERVICES, CLAIMS, ACCESS_SETTINGS, NODES, NODE_VOLUMES, STANDBY_COPIES)
        self._group, self._running = asyncio.TaskGroup(), set()
        async with self._group:
            filters = (WatchFilter(table) for table in tables)
            await run_controller(self, store, self._env.clock, *filters)

    def resync(self, view: View) -> None:
        """Read all labels again."""
        self._plans = None

    def on_event(self, event: StoreEvent) -> None:
        """Read the labels again after a change that may affect a plan."""
        if isinstance(event.object, Service | Claim | AccessSettings):
            self._plans = None

    async def reconcile(self) -> float:
        """Store the placement, and start the jobs that do not run; return the seconds to wait."""
        store, now_s = self._env.store, self._env.clock.now_s()
        if now_s < self._next_s:
            return self._next_s - now_s
        view, self._next_s = store.view(), now_s + _MIN_INTERVAL_S
        if view.schema < KINDS[STANDBY_COPIES.kind]:  # an older release has stored the labels
            return _MAX_INTERVAL_S
        if (plans := self._plans) is None:
            plans = self._plans = list_standby_plans(view)
        placement = place_copies(view, plans)
        self._current = placement.current
        jobs = dict(self._iter_jobs(view, plans))
        if placement.new or placement.unneeded:
            jobs["placement"] = self._store_placement
        self._failures = {key: count for key, count in self._failures.items() if key in jobs}
        for key in sorted(jobs.keys() - self._running):
            self._running.add(key)
            self._group.create_task(self._run_job(key, jobs[key]), name="volume.standby")
        return _MAX_INTERVAL_S if plans or jobs or len(view.standby_copies) else NEVER

    def _iter_jobs(self, view: View, plans: list[StandbyPlan]) -> Iterator[tuple[str, _Job]]:
        """Yield the work that is due. Jobs with the same key never overlap."""
        env = self._env
        for copy in view.standby_copies:
            node = view.nodes.get(copy.node_id)
            if copy.id in self._current:
                yield copy.id, CopyUpdater(env, copy.id, partial(self._get_plan, copy.id)).run
            elif copy.is_outdated and not is_taken(view, copy) and (node is None or is_up(node)):
                yield copy.id, partial(delete_copy, env, copy)
        for plan in plans:
            if is_takeover_due(view, plan) and not explain_delay(view, plan, env.store.now_ns()):
                yield f"takeover of {plan.owner}/{plan.names[0]}", partial(take_over, env, plan)
        for left in iter_left_data(view):
            if left.source.left_file_count is None:
                yield f"comparison of {left.kept_name}", partial(compare_left_data, env, left)

    def _get_plan(self, copy_id: str) -> StandbyPlan | None:
        return self._current.get(copy_id)

    async def _store_placement(self) -> None:
        await self._env.store.update(partial(store_placement, new_id=new_object_id))
        self._plans = None

    async def _run_job(self, key: str, job: _Job) -> None:
        failures = self._failures.get(key, 0) + 1
        try:
            await job()
            failures = 0
        except SkepError as error:
            log.info("volume.standby_job_delayed", job=key, reason=error.message)
        except Exception:
            log.exception("loop.object_failed", kind="standby copy", object_id=key)
        self._failures[key] = failures
        if failures:
            await self._env.clock.sleep(_BACKOFF.delay_s(failures))
        self._running.discard(key)
