"""Create the control loops for services: orchestrator, allocator, scheduler, reaper, rollouts."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from manager.access.logins.operations import remove_expired_credentials
from manager.allocator.loop import AllocateLoop
from manager.health.core.partitions import PartitionTracker
from manager.health.core.reports import HealthReports
from manager.health.loop import track_partitioned_nodes
from manager.loops.controller import run_on_demand, wait_for_object
from manager.orchestrator.claims.scheduler_hooks import CLAIM_HOOKS
from manager.orchestrator.constraint_enforcer import ConstraintEnforcerLoop
from manager.orchestrator.cron_jobs import CronJobLoop
from manager.orchestrator.drain.loop import DrainLoop, is_draining
from manager.orchestrator.loop import OrchestrateLoop
from manager.orchestrator.orphans import OrphanLoop
from manager.orchestrator.task_reaper import ReapLoop
from manager.outbound.metrics_provider import MetricsProvider
from manager.reporting.traffic_verdicts import TrafficVerdicts
from manager.rollouts.analysis.check_loop import AnalysisLoop
from manager.rollouts.analysis.connection_loop import ConnectionAnalysisLoop
from manager.rollouts.analysis.request_loop import RequestAnalysisLoop
from manager.rollouts.collector import RolloutCollector
from manager.rollouts.loop import RolloutLoop
from manager.rollouts.notifications.loop import NotificationLoop
from manager.rollouts.result_loop import RolloutResultLoop
from manager.rollouts.series.loop import SeriesLoop
from manager.scheduler.loop import ScheduleLoop
from manager.secrets.retention_loop import RetentionLoop
from manager.stacks.loop import StackLoop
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
from manager.state.queries.secret_versions import T, is_older_version
from manager.state.replicated_store import ReplicatedStore
from manager.tunnel.tunnels import OpenStream
from skep.process.clock import Clock
from skep.process.supervisor import Loop


def create_service_loops(
    store: ReplicatedStore,
    clock: Clock,
    metrics_provider: MetricsProvider,
    collector: RolloutCollector,
    open_stream: OpenStream,
    health: HealthReports,
    verdicts: TrafficVerdicts,
    is_local_digest: Callable[[str], bool] = lambda _: False,
) -> Mapping[str, Loop]:
    """Return the loops of one term, by name."""

    def on_demand(
        table: Table[Any], run: Loop, is_needed: Callable[[Any], bool] = lambda _: True
    ) -> Loop:
        return partial(run_on_demand, store, table, is_needed, run)

    def retain_versions(table: Table[T]) -> Loop:
        return on_demand(table, RetentionLoop(store, clock, table).run, is_older_version)

    reports, connections = collector.reports, collector.connections
    results, now_ns = collector.check_results, store.now_ns
    tracker = PartitionTracker()
    return {
        "cut-off nodes": partial(track_partitioned_nodes, store, clock, health, tracker),
        "orchestrate": OrchestrateLoop(
            store, clock, now_ns, get_partitioned_nodes=lambda: tracker.suspected
        ).run,
        "allocate": AllocateLoop(store, clock).run,
        "schedule": ScheduleLoop(
            store, clock, now_ns, CLAIM_HOOKS, lambda: tracker.confirmed, is_local_digest
        ).run,
        "reap": ReapLoop(store, clock).run,
        "enforce": ConstraintEnforcerLoop(store, clock).run,
        "drains": on_demand(NODES, DrainLoop(store, clock, now_ns).run, is_draining),
        "orphans": OrphanLoop(store, clock, now_ns).run,
        "cron jobs": on_demand(
            SERVICES, CronJobLoop(store, clock, now_ns).run, lambda s: s.job is not None
        ),
        "rollouts": on_demand(
            ROLLOUTS, RolloutLoop(store, clock, now_ns, reports).run, lambda r: not r.is_finished
        ),
        "secret_versions": retain_versions(SECRETS),
        "config_versions": retain_versions(CONFIGS),
        "stacks": on_demand(
            STACK_REVISIONS, lambda: StackLoop(store, clock, now_ns, open_stream, verdicts).run()
        ),
        "credentials": on_demand(CREDENTIALS, partial(remove_expired_credentials, store, clock)),
        "requests": RequestAnalysisLoop(store, clock, reports).run,
        "connections": ConnectionAnalysisLoop(store, clock, now_ns, connections, results).run,
        "results": RolloutResultLoop(store, clock, collector).run,
        "rollout_series": partial(record_rollout_series, store, clock, now_ns, collector),
        "analysis": AnalysisLoop(store, clock, metrics_provider, connections, results).run,
        "notifications": NotificationLoop(store, clock, metrics_provider).run,
    }


async def record_rollout_series(
    store: ReplicatedStore, clock: Clock, now_ns: Callable[[], int], collector: RolloutCollector
) -> None:
    """Wait for an active rollout, and record the traffic of rollouts from then on."""
    inherited = {(rollout.id, rollout.canary) for rollout in store.view().rollouts}
    await wait_for_object(store, ROLLOUTS, lambda rollout: not rollout.is_finished)
    await SeriesLoop(store, clock, now_ns, collector, inherited).run()
