"""Keep the claim on a volume that an image declares only if a task has run well with it.

                container created                  task runs
    no claim ─────────────────────► provisional ─────────────► proven ──► another task runs
        ▲                             │     ▲                    │
        └─────────────────────────────┘     └────────────────────┘
         the slot runs without it,            that task fails at once
         or the service is removed

A provisional claim pins its slot, but its volume may be missing: the node deletes it with its last
container, unless it has content (agent/tasks/controller.py).
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import State, get_service_consumer
from manager.state.core.tables import slot_key
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim
from manager.state.objects.task import Task
from manager.state.queries.targets import is_live_task
from manager.state.queries.volume_operations import list_claim_operations
from skep.api.types.data.claims import KEEPS_ANONYMOUS_LABEL
from skep.api.types.tasks import TaskState
from skep.process.times import SECOND_NS

_CRASH_NS: Final = 5 * SECOND_NS  # without a health check, a task runs as soon as its process does


def record_run(tx: Transaction, old: Task, task: Task) -> None:
    """Handle a status report: prove the slot's provisional claims, or drop them."""
    state = task.status.State
    has_started_or_ended = state is not old.status.State and state >= TaskState.RUNNING
    if not has_started_or_ended or KEEPS_ANONYMOUS_LABEL not in task.service_labels:
        return
    for stored in tx.claims.by(unnamed=f"{task.service_name}.{task.slot}"):
        claim = _judge(stored, task) if stored.source in _list_mounted(task) else stored
        is_dispensable = claim.is_provisional and not list_claim_operations(tx, claim)
        if is_dispensable and (is_left_behind(tx, claim) or _was_last_task(tx, task)):
            tx.claims.remove(claim.id)
        elif claim != stored:
            tx.claims.update(claim)


def is_left_behind(state: State, claim: Claim) -> bool:
    """Return whether a claim is on a volume of an earlier image, and its slot runs without it."""
    service = state.services.find(name=claim.service_name) if claim.source and claim.slot else None
    consumer = None if service is None else get_service_consumer(state, service)
    if service is None or consumer is None:
        return False
    tasks = [*filter(is_live_task, state.tasks.by(slot=slot_key(service.id, claim.slot)))]
    return (
        bool(tasks)
        and all(mount.source != claim.source for mount in consumer.in_slot(claim.slot).mounts)
        and all(task.status.State is TaskState.RUNNING for task in tasks)
        and all(claim.source not in _list_mounted(task) for task in tasks)
    )


def _was_last_task(state: State, task: Task) -> bool:
    service = state.services.get(task.service_id)
    tasks = state.tasks.by(slot=slot_key(task.service_id, task.slot))
    return (service is None or service.is_removed) and not any(map(is_live_task, tasks))


def _judge(claim: Claim, task: Task) -> Claim:
    state = task.status.State
    if state in (TaskState.RUNNING, TaskState.COMPLETE) and claim.only_task_id != task.id:
        return replace(claim, only_task_id=task.id if claim.only_task_id == "" else None)
    has_crashed = state is TaskState.FAILED and task.ended_ns - task.running_ns < _CRASH_NS
    return (
        replace(claim, only_task_id="") if has_crashed and claim.only_task_id == task.id else claim
    )


def _list_mounted(task: Task) -> list[str]:
    return task.status.UnnamedVolumes or []
