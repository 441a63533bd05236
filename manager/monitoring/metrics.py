"""Prometheus gauges of the cluster's health, and of its services, certificates and secrets.

Healthy nodes add no series, so a large cluster's scrape stays small.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import NamedTuple

from manager.data.status.core.metrics import build_backup_gauges
from manager.gateway.core.status import get_served_certificates
from manager.monitoring.overview.core.replication import Lags, list_group_statuses
from manager.orchestrator.core.updater import is_updating
from manager.raft.core.managers import RaftMember
from manager.reporting.metrics import Gauge
from manager.rollouts.collector import RolloutCollector
from manager.rollouts.metrics import build_rollout_gauges
from manager.routing.env import ManagerEnv
from manager.secrets.metrics import build_secret_gauges
from manager.services.queries import compute_service_status
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up
from manager.state.queries.task_summaries import TaskSummaries
from skep.api.types.monitoring.overview import MemberState
from skep.api.types.tasks import TaskState
from skep.pki.certificates import load_certificate
from skep.pki.errors import BadCertificate

_FAILED_STATES = (TaskState.FAILED, TaskState.REJECTED)
_SERVICE_LABELS = ("service",)
_SERVICE_GAUGES = {
    "skep_service_tasks_wanted": "Number of desired tasks of the service.",
    "skep_service_tasks_running": "Number of running tasks, excluding tasks on down nodes.",
    "skep_service_tasks_failed": "Number of failed or rejected tasks in the task history.",
    "skep_service_restarts": "Number of task restarts since the service was last updated.",
    "skep_service_tasks_missing": (
        "Number of desired tasks that are not running, excluding tasks that an update is starting."
    ),
    "skep_service_tasks_waiting_since_timestamp_seconds": (
        "Unix time at which the longest-waiting task was due to start; 0 if no task is waiting."
    ),
}


async def render_metrics(
    env: ManagerEnv, view: View, collector: RolloutCollector | None, lags: Lags
) -> bytes:
    """Return all metrics as text. Counts tasks in a thread, since there may be many."""
    gauges = await asyncio.to_thread(build_state_gauges, view, env.clock.now_ns())
    gauges += await asyncio.to_thread(env.read_disk_gauges)
    gauges += build_replication_gauges(view, lags)
    gauges += build_quorum_gauges(env.members.list_local())
    return env.metrics.render([*gauges, *build_rollout_gauges(view, collector)])


def build_state_gauges(view: View, now_ns: int) -> list[Gauge]:
    """Return the gauges of services, certificates, secrets, backups and down nodes."""
    return [
        *build_service_gauges(view),
        *build_certificate_gauges(view),
        *build_secret_gauges(view, now_ns),
        *build_backup_gauges(view, now_ns),
        *build_ca_gauges(view, now_ns),
        build_down_node_gauge(view),
    ]


def build_replication_gauges(view: View, lags: Lags) -> list[Gauge]:
    """Return the states of the replication groups' members, and the standbys' lags."""
    groups = list_group_statuses(view, lags)
    return [
        Gauge(
            "skep_replication_members",
            f"Number of a replication group's members in each state: {', '.join(MemberState)}.",
            [
                ((group.Service, state.value), sum(m.State is state for m in group.Members))
                for group in groups
                for state in MemberState
            ],
            ("service", "state"),
        ),
        Gauge(
            "skep_replication_lag_bytes",
            "How far a standby trails its primary. Only on the leader, and absent if unknown.",
            [
                ((group.Service, member.Name), member.LagBytes)
                for group in groups
                for member in group.Members
                if member.LagBytes is not None
            ],
            ("service", "member"),
        ),
    ]


def build_certificate_gauges(view: View) -> list[Gauge]:
    """Return gauges for the validity period of the gateway's certificate for each host name."""
    ends, starts = [], []
    for host, served in get_served_certificates(view).items():
        ends.append(((host, served.location), served.bundle.not_after_ns / 1e9))
        starts.append(((host, served.location), served.bundle.not_before_ns / 1e9))
    return [
        Gauge(
            f"skep_gateway_certificate_{name}_timestamp_seconds",
            f"Unix time at which the gateway's certificate for the host {event}.",
            values,
            ("host", "source"),
        )
        for name, event, values in (("end", "expires", ends), ("start", "became valid", starts))
    ]


def build_service_gauges(view: View) -> list[Gauge]:
    """Return each service's counts of desired, running, failed and restarted tasks."""
    summaries = TaskSummaries(view)
    rows = [
        ((service.spec.Name,), summaries.compute("gauges", service, _compute_service_values))
        for service in view.services
        if not service.is_removed
    ]
    return [
        Gauge(name, text, [(labels, float(row[column])) for labels, row in rows], _SERVICE_LABELS)
        for column, (name, text) in enumerate(_SERVICE_GAUGES.items())
    ]


def _compute_service_values(view: View, service: Service) -> tuple[float, ...]:
    """Return a service's values, in the order of `_SERVICE_GAUGES`."""
    tasks = view.tasks.by(service=service.id)
    status = compute_service_status(service, tasks, view.nodes)
    failed_count = sum(task.status.State in _FAILED_STATES for task in tasks)
    waiting_since_ns = [
        max(task.meta.created_ns, task.start_ns) for task in tasks if _is_waiting(view, task)
    ]
    available_count = status.RunningTasks + (len(waiting_since_ns) if is_updating(service) else 0)
    return (
        status.DesiredTasks,
        status.RunningTasks,
        failed_count,
        _count_restarts(tasks),
        max(status.DesiredTasks - available_count, 0) if service.job is None else 0,
        min(waiting_since_ns, default=0) / 1e9,
    )


def _is_waiting(view: View, task: Task) -> bool:
    """Return whether a task is waiting to start; False if its node is down."""
    return (
        task.status.State < TaskState.RUNNING
        and task.desired_state <= TaskState.COMPLETE
        and (not task.node_id or is_up(view.nodes.get(task.node_id)))
    )


def _count_restarts(tasks: Iterable[Task]) -> int:
    """Sum the restart counts of all replica slots, for tasks of the newest spec version only."""
    attempts: dict[int | str, int] = {}
    newest_version = max((task.spec_version for task in tasks), default=0)
    for task in tasks:
        if task.spec_version == newest_version:
            slot = task.slot or task.node_id
            attempts[slot] = max(attempts.get(slot, 0), task.attempt)
    return sum(attempts.values())


class _ValidityPeriod(NamedTuple):
    start_s: float
    end_s: float

    def compute_elapsed_ratio(self, now_ns: int) -> float:
        return (now_ns / 1e9 - self.start_s) / max(self.end_s - self.start_s, 1)


def build_quorum_gauges(members: Sequence[RaftMember]) -> list[Gauge]:
    """Return gauges for the number of voters and, on the leader, of reachable voters."""
    reachable = [member.is_reachable for member in members if not member.is_learner]
    gauges = [Gauge("skep_raft_voters", "Number of voting managers.", [((), len(reachable))])]
    if reachable and None not in reachable:
        help_text = "Number of voting managers that the leader can reach, including itself."
        gauges.append(Gauge("skep_raft_reachable_voters", help_text, [((), reachable.count(True))]))
    return gauges


def build_down_node_gauge(view: View) -> Gauge:
    """Return a sample for each node that is down."""
    values = [
        ((node.display_name, node.id, str(node.spec.Availability)), 1)
        for node in view.nodes.scan()
        if not is_up(node)
    ]
    labels = ("node", "node_id", "availability")
    return Gauge("skep_node_down", "1 if the node is down; absent otherwise.", values, labels)


def build_ca_gauges(view: View, now_ns: int) -> list[Gauge]:
    """Return gauges for the root CA's expiry, and for the age of node certificates."""
    roots = [
        ((), period.end_s)
        for cluster in view.clusters
        if (period := _read_validity(cluster.root.certificate.encode()))
    ]
    nodes = [
        ((node.display_name,), period.compute_elapsed_ratio(now_ns))
        for node in view.nodes.scan()
        if is_up(node) and (period := _read_validity(node.certificate.certificate))
    ]
    return [
        Gauge("skep_root_certificate_end_timestamp_seconds", "Root CA expiry in Unix time.", roots),
        Gauge(
            "skep_oldest_node_certificate_used_ratio",
            "Highest elapsed fraction of certificate lifetime among the nodes that are up.",
            [max(nodes, key=lambda sample: (sample[1], sample[0]))] if nodes else [],
            ("node",),
        ),
    ]


@lru_cache(maxsize=16_384)
def _read_validity(pem: bytes) -> _ValidityPeriod | None:
    try:
        certificate = load_certificate(pem)
    except BadCertificate:  # none has been issued yet
        return None
    return _ValidityPeriod(
        certificate.not_valid_before_utc.timestamp(), certificate.not_valid_after_utc.timestamp()
    )
