"""The slots that a service should fill, and the tasks that fill them."""

from __future__ import annotations

from collections.abc import Iterable

from manager.orchestrator.core.dependencies import find_service, is_skipped
from manager.orchestrator.core.dirty import is_stale
from manager.orchestrator.core.omitted_slots import SlotKey
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.core.restart import is_finished
from manager.orchestrator.core.slots import group_slot_histories, is_global, list_eligible_node_ids
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from skep.api.labels.table.rollout_checks import ROLLOUT_SMOKE
from skep.api.labels.table.services import SCHEDULE
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState


def count_wanted_tasks(view: View | Transaction, service: Service) -> int:
    """Return how many tasks must run, or complete, for a deploy of the service to succeed."""
    if service.job is not None and (is_skipped(service) or _runs_on_demand(view, service)):
        return 0
    if is_global(service):
        return len(list_eligible_node_ids(view, service))
    job = service.spec.Mode.ReplicatedJob
    return get_replicas(service.spec) if job is None else job.TotalCompletions or 0


def _runs_on_demand(view: View | Transaction, job: Service) -> bool:
    """Return whether a job runs on a schedule, or as the smoke test of another service."""
    return SCHEDULE.is_set(job.spec.Labels) or is_smoke_test(view, job)


def is_smoke_test(
    view: View | Transaction, job: Service, planned: Iterable[ServiceSpec] = ()
) -> bool:
    """Return whether a stored service, or a planned spec, names a job as its smoke test."""
    specs = [s.spec for s in view.services.by(label=ROLLOUT_SMOKE.name) if not s.is_removed]
    specs += (spec for spec in planned if ROLLOUT_SMOKE.is_set(spec.Labels))
    names = ((spec, ROLLOUT_SMOKE.read(spec.Labels)) for spec in specs)
    return any(
        (test := find_service(view, spec, name)) and test.id == job.id for spec, name in names
    )


def group_slots(
    view: View | Transaction, service: Service, now_ns: int, candidates: list[Task] | None = None
) -> dict[SlotKey, list[Task]]:
    """Return the runnable tasks of each slot.

    If a slot has none, its last task is returned, provided that it has exited and will not restart.
    Earlier runs of a job are excluded, as are nodes that are not eligible for a global service.
    If given, `candidates` replaces the service's stored tasks.
    """
    node_ids = set(list_eligible_node_ids(view, service)) if is_global(service) else None
    slots = {}
    for key, tasks in group_slot_histories(view, service, node_ids, candidates).items():
        runnable = [task for task in tasks if task.desired_state <= TaskState.COMPLETE]
        if runnable or is_finished(tasks[-1], now_ns):
            slots[key] = runnable or tasks[-1:]
    return slots


def is_outdated(view: View | Transaction, service: Service, task: Task) -> bool:
    """Return whether an update will replace or reload a task. Always False for job tasks."""
    return service.job is None and is_stale(service, task, view.nodes.get(task.node_id))
