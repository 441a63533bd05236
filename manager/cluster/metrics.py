"""Prometheus gauges of services, certificates and secrets, served with the manager's metrics."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from api.types.tasks import TaskState
from manager.cluster.manager_env import ManagerEnv
from manager.cluster.rollout_metrics import build_rollout_gauges
from manager.cluster.services.render import compute_service_status
from manager.core.objects.service import Service
from manager.core.objects.task import Task
from manager.core.store.query import View
from manager.core.task_summaries import TaskSummaries
from manager.gateway.core.monitor import RolloutMonitor
from manager.gateway.core.status import get_served_certificates
from manager.ports.metrics import Gauge
from manager.secrets.metrics import build_secret_gauges

_FAILED_STATES = (TaskState.FAILED, TaskState.REJECTED)
_LABELS = ("service",)
_SERVICE_GAUGES = {
    "skep_service_tasks_wanted": "Desired tasks of a service.",
    "skep_service_tasks_running": "Tasks that run, on nodes that are not down.",
    "skep_service_tasks_failed": "Failed tasks in the history.",
    "skep_service_restarts": "Restarts since the service was last changed.",
}


async def render_metrics(env: ManagerEnv, view: View, monitor: RolloutMonitor | None) -> bytes:
    """Return all metrics as text. Counts tasks in a thread, since there may be many."""
    service_gauges = await asyncio.to_thread(build_service_gauges, view)
    expiry_gauge = await asyncio.to_thread(build_certificate_gauge, view)
    secret_gauges = await asyncio.to_thread(build_secret_gauges, view, env.clock.now_ns())
    rollout_gauges = build_rollout_gauges(view, monitor)
    return env.metrics.render([*service_gauges, expiry_gauge, *secret_gauges, *rollout_gauges])


def build_certificate_gauge(view: View) -> Gauge:
    """Return a gauge with the expiry time of the gateway's certificate for each host name."""
    values = [
        ((host, served.location), served.bundle.not_after_ns / 1e9)
        for host, served in get_served_certificates(view).items()
    ]
    help_text = "Expiry of a host name's certificate, in seconds since the epoch."
    return Gauge(
        "skep_gateway_certificate_end_timestamp_seconds", help_text, values, ("host", "source")
    )


def build_service_gauges(view: View) -> list[Gauge]:
    """Return each service's counts of desired, running, failed and restarted tasks."""
    summaries = TaskSummaries(view)
    rows = [
        ((service.spec.Name,), summaries.compute("gauges", service, _count_tasks))
        for service in view.services
        if not service.is_removed
    ]
    return [
        Gauge(name, text, [(labels, float(counts[column])) for labels, counts in rows], _LABELS)
        for column, (name, text) in enumerate(_SERVICE_GAUGES.items())
    ]


def _count_tasks(view: View, service: Service) -> tuple[int, int, int, int]:
    """Return a service's values, in the order of `_SERVICE_GAUGES`."""
    tasks = view.tasks.by(service=service.id)
    status = compute_service_status(service, tasks, view.nodes)
    failed_count = sum(task.status.State in _FAILED_STATES for task in tasks)
    return status.DesiredTasks, status.RunningTasks, failed_count, _count_restarts(tasks)


def _count_restarts(tasks: Iterable[Task]) -> int:
    """Sum the restart counts of all replica slots, for tasks of the newest spec version only."""
    attempts: dict[int | str, int] = {}
    newest_version = max((task.spec_version for task in tasks), default=0)
    for task in tasks:
        if task.spec_version == newest_version:
            slot = task.slot or task.node_id
            attempts[slot] = max(attempts.get(slot, 0), task.attempt)
    return sum(attempts.values())
