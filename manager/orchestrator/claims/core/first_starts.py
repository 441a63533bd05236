"""Record in a claim whether a new database has completed its first start.

              task assigned           process starts             task is ready
    no record ────────────► expected ───────────────► in progress ────────────► no record
                                                           │ task ends              ▲
                                                           ▼                        │
                                                      interrupted ──────────────────┘
                                                                 a deploy names it, or a restore

A later task that becomes ready proves nothing, since it skips the initialization.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    list_consumer_claims,
)
from manager.reporting.finding import FindingSubject
from manager.state.core.additions import FIELDS
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim, FirstStart
from manager.state.objects.task import Task
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.stacks import find_latest, get_defaults
from skep.api.behavior_changes.change import BehaviorChange
from skep.api.behavior_changes.v0_5 import FIRST_PROBES, FULL_FIRST_START_WAITS, NEW_DATABASES
from skep.api.first_starts import (
    FIRST_START_LABEL,
    START_PERIOD_NS,
    WAIT_LIMIT_LABEL,
    initializes_database,
)
from skep.api.reasons.tasks import TaskReason
from skep.api.types.data.claims import describe_data
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.api.types.tasks import TaskState
from skep.process.times import SECOND_NS

_KILL_REASONS: Final = (TaskReason.UNHEALTHY, TaskReason.NODE_RESTARTED, TaskReason.OUT_OF_MEMORY)


def expect_first_start(tx: Transaction, consumer: VolumeConsumer, task: Task) -> dict[str, str]:
    """Mark the new databases of a task that is being assigned, and return the task's labels."""
    container, labels = task.spec.ContainerSpec, dict[str, str]()
    is_replica = task.job_iteration is None and task.one_off is None
    if container is None or not is_replica or not consumer.has_auto_claims:
        return labels
    command = [*container.Command, *container.Args]
    initializes = partial(initializes_database, container.Image, command)
    may_record = tx.schema >= FIELDS[Claim]["first_start"] and not _is_disabled(
        tx, consumer, NEW_DATABASES
    )
    for claim in list_consumer_claims(tx, consumer):
        new = [m for m in consumer.mounts if m.is_written and _is_unused(claim, m.source)]
        labels |= {FIRST_START_LABEL: ""} if new else {}
        mount = next((m for m in new if initializes(m.target, task.service_labels)), None)
        if mount is not None and may_record:
            start = FirstStart(source=mount.source, service_name=task.service_name, task_id=task.id)
            tx.claims.update(replace(claim, first_start=start))
    return labels


def build_wait_labels(state: State, consumer: VolumeConsumer, task: Task) -> dict[str, str]:
    """Return the labels that limit a task's waits on new data. Its image may declare such data."""
    revision = find_latest(state, consumer.stack) if consumer.has_auto_claims else None
    if revision is None or _is_disabled(state, consumer, FIRST_PROBES):
        return {}
    limit_ns = START_PERIOD_NS
    if not revision.defaults.includes(FULL_FIRST_START_WAITS):
        rollout = active_rollout(state, task.service_id)
        for deadline_ns in (revision.deadline_ns, rollout.deadline_ns if rollout else 0):
            limit_ns = min(limit_ns, deadline_ns // 2 or limit_ns)
    return {WAIT_LIMIT_LABEL: f"{limit_ns // SECOND_NS}s"}


def _is_disabled(state: State, consumer: VolumeConsumer, change: BehaviorChange) -> bool:
    return is_change_disabled(state, change) and not get_defaults(state, consumer.stack).includes(
        change
    )


def _is_unused(claim: Claim, source: str) -> bool:
    start = claim.first_start
    return source in claim.reserved or bool(
        start and start.source == source and not start.started_ns
    )


def record_first_start(tx: Transaction, old: Task, task: Task) -> None:
    """Handle a task's status report: begin, complete or interrupt its first start."""
    if FIRST_START_LABEL not in task.service_labels or old.status.State >= TaskState.RUNNING:
        return
    state = task.status.State
    for claim in [c for c in tx.claims if c.first_start and c.first_start.task_id == task.id]:
        assert claim.first_start is not None
        if state is TaskState.RUNNING:
            tx.claims.update(replace(claim, first_start=None))
        elif state in (TaskState.STARTING, TaskState.FAILED):
            has_crashed = state is TaskState.FAILED and task.reasons.isdisjoint(_KILL_REASONS)
            started_ns = claim.first_start.started_ns or tx.now_ns
            start = replace(claim.first_start, started_ns=started_ns, has_crashed=has_crashed)
            tx.claims.update(replace(claim, first_start=start))


def iter_unfinished(state: State) -> Iterator[tuple[Claim, FirstStart, Task | None]]:
    """Yield each first start that has begun, with its task; None if it was interrupted."""
    for claim in state.claims:
        if (start := claim.first_start) and start.started_ns and start.source in claim.volumes:
            task = state.tasks.get(start.task_id)
            is_active = task is not None and task.status.State < TaskState.RUNNING
            is_wanted = task is not None and task.desired_state <= TaskState.RUNNING
            yield claim, start, task if is_active and is_wanted else None


def describe_interruption(start: FirstStart) -> str:
    """Describe the state in which an interrupted first start has left its data."""
    event = "failed" if start.has_crashed else "was stopped"
    return (
        f"{describe_data(start.source)} may be half initialized: {start.service_name} {event} "
        "during its first start, and a database does not run its init scripts again"
    )


def check_first_starts(view: View) -> Iterator[Finding]:
    """Warn of each service whose first start was interrupted."""
    for _, start, task in iter_unfinished(view):
        service = view.services.find(name=start.service_name)
        if task is None and service is not None and not service.is_removed:
            yield FindingSubject("service", start.service_name).report(
                FindingLevel.WARNING,
                "half-initialized",
                describe_interruption(start),
                f"skep service logs {start.service_name}",
            )
