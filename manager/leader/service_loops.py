"""Create the control loops for services: orchestrator, allocator, scheduler, reaper, rollouts."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from manager.access.logins.operations import remove_expired_credentials
from manager.allocator.loop import AllocateLoop
from manager.health.core.cut_off import CutOffTracker
from manager.health.core.reports import HealthReports
from manager.health.loop import track_cut_off_nodes
from manager.leader.run_loops import Loop
from manager.loops.controller import run_on_demand, wait_for_object
from manager.orchestrator.claims.scheduler_hooks import CLAIM_HOOKS
from manager.orchestrator.constraint_enforcer import ConstraintEnforcerLoop
from manager.orchestrator.cron_jobs import CronJobLoop
from manager.orchestrator.drain.loop import DrainLoop, is_draining
from manager.orchestrator.loop import OrchestrateLoop
from manager.orchestrator.orphans import OrphanLoop
from manager.orchestrator.task_reaper import ReapLoop
from manager.outbound.metrics_provider import MetricsProvider
from manager.rollouts.analysis.check_loop import AnalysisLoop
from manager.rollouts.analysis.connection_loop import ConnectionAnalysisLoop
from manager.rollouts.analysis.request_loop import RequestAnalysisLoop
from manager.rollouts.loop import RolloutLoop
from manager.rollouts.metrics_store import RolloutMonitor
from manager.rollouts.notifications.loop import NotificationLoop
from manager.rollouts.result_loop import RolloutResultLoop
from manager.rollouts.series import loop as series_loop
from manager.scheduler.loop import ScheduleLoop
from manager.secrets.retention_loop import RetentionLoop
from manager.stacks import loop as stack_loop
from manager.state.core.tables import (
    CONFIGS,
    CREDENTIALS,
    NODES,
    ROLLOUTS,
    SECRETS,
    SERVICES,
    STACK_REVISIONS,
    Table,
)
from manager.state.queries.secret_names import is_older_version
from manager.state.queries.secret_versions import T
from manager.state.replicated_store import ReplicatedStore
from manager.tunnel.tunnels import OpenStream
from skep.process.clock import Clock


def create_service_loops(
    store: ReplicatedStore,
    clock: Clock,
    now_ns: Callable[[], int],
    metrics_provider: MetricsProvider,
    monitor: RolloutMonitor,
    open_stream: OpenStream,
    health: HealthReports,
) -> Mapping[str, Loop]:
    """Return the loops of one term, by name. `now_ns` returns the wall-clock time."""
    reports, connections, check_results = (
        monitor.reports,
        monitor.connections,
        monitor.check_results,
    )
    tracker = CutOffTracker()
    return {
        "cut-off nodes": partial(track_cut_off_nodes, store, clock, health, tracker),
        "orchestrate": OrchestrateLoop(
            store, clock, now_ns, get_cut_off=lambda: tracker.suspected
        ).run,
        "allocate": AllocateLoop(store, clock).run,
        "schedule": ScheduleLoop(store, clock, now_ns, CLAIM_HOOKS, lambda: tracker.confirmed).run,
        "reap": ReapLoop(store, clock).run,
        "enforce": ConstraintEnforcerLoop(store, clock).run,
        "drains": partial(
            run_on_demand, store, NODES, is_draining, DrainLoop(store, clock, now_ns).run
        ),
        "orphans": OrphanLoop(store, clock, now_ns).run,
        "timetables": partial(
            run_on_demand,
            store,
            SERVICES,
            lambda service: service.job is not None,
            CronJobLoop(store, clock, now_ns).run,
        ),
        "rollouts": partial(
            run_on_demand,
            store,
            ROLLOUTS,
            lambda rollout: not rollout.is_finished,
            RolloutLoop(store, clock, now_ns, reports).run,
        ),
        "secret_versions": partial(_remove_old_versions, store, clock, SECRETS),
        "config_versions": partial(_remove_old_versions, store, clock, CONFIGS),
        "stacks": partial(
            run_on_demand,
            store,
            STACK_REVISIONS,
            lambda _: True,
            partial(_run_stacks, store, clock, now_ns, open_stream),
        ),
        "credentials": partial(
            run_on_demand,
            store,
            CREDENTIALS,
            lambda _: True,
            partial(_expire_credentials, store, clock),
        ),
        "requests": RequestAnalysisLoop(store, clock, reports).run,
        "connections": ConnectionAnalysisLoop(store, clock, now_ns, connections, check_results).run,
        "results": RolloutResultLoop(store, clock, monitor).run,
        "rollout_series": partial(record_rollout_series, store, clock, now_ns, monitor),
        "analysis": AnalysisLoop(store, clock, metrics_provider, connections, check_results).run,
        "notifications": NotificationLoop(store, clock, metrics_provider).run,
    }


async def record_rollout_series(
    store: ReplicatedStore, clock: Clock, now_ns: Callable[[], int], monitor: RolloutMonitor
) -> None:
    """Wait for an active rollout, and record the traffic of rollouts from then on."""
    inherited = {(rollout.id, rollout.canary) for rollout in store.view().rollouts}
    await wait_for_object(store, ROLLOUTS, lambda rollout: not rollout.is_finished)
    await series_loop.SeriesLoop(store, clock, now_ns, monitor, inherited).run()


async def _run_stacks(
    store: ReplicatedStore, clock: Clock, now_ns: Callable[[], int], open_stream: OpenStream
) -> None:
    await stack_loop.StackLoop(store, clock, now_ns, open_stream).run()


async def _expire_credentials(store: ReplicatedStore, clock: Clock) -> None:
    await remove_expired_credentials(store, clock)


async def _remove_old_versions(store: ReplicatedStore, clock: Clock, table: Table[T]) -> None:
    await run_on_demand(store, table, is_older_version, RetentionLoop(store, clock, table).run)
