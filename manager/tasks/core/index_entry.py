"""An entry of the task index: precomputed fields for sorting, selecting and counting tasks."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from manager.orchestrator.core.crash_loops import has_recent_crashes, is_steady
from manager.orchestrator.core.reload_progress import get_reload_error
from manager.reporting.search import get_image_name, join_searchable
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_temporarily_down, is_up
from manager.state.queries.task_state import counts_as_desired, counts_as_running
from skep.api.types.monitoring.cluster_stats import ResourceAmount
from skep.api.types.tasks import TaskState

_FAILED_STATES: Final = frozenset({TaskState.FAILED, TaskState.REJECTED, TaskState.ORPHANED})
_NO_RESOURCES: Final = ResourceAmount()


class TaskEntry(Struct, frozen=True, gc=False, kw_only=True, order=True):
    """A task in the index. Entries sort by slot, and within a slot the newest first.

    slot_node_id:  the node id, which takes the place of the slot in a global service.
    is_desired:    counts towards the desired tasks of a global service.
    restarts:      the restarts of its slot with this spec; 0 once the task is no longer wanted.
    """

    slot: int
    slot_node_id: str
    negated_created_ns: int
    id: str
    service_id: str
    changed_ns: int
    searchable: str
    is_current: bool
    has_problem: bool
    is_running: bool
    is_desired: bool
    is_steady: bool
    has_running_error: bool
    has_recent_crashes: bool
    restarts: int
    reservation: ResourceAmount


def build_entry(task: Task, service: Service, node: Node | None) -> TaskEntry:
    """Return a task's entry. Keep `get_node_inputs` and `get_service_inputs` in sync with it."""
    state, is_node_up = task.status.State, is_up(node)
    is_wanted, has_ended = task.desired_state <= TaskState.COMPLETE, state > TaskState.RUNNING
    is_latest_run = service.job is None or task.job_iteration == service.job.iteration
    should_run = is_wanted and not has_ended
    has_completed = service.job is not None and state is TaskState.COMPLETE
    error = task.status.Err or (get_reload_error(task) if should_run else "")
    node_name = "" if node is None else node.display_name
    has_port_fault = task.status.Readiness is not None and task.status.Readiness.has_fault
    return TaskEntry(
        slot=task.slot,
        slot_node_id="" if task.slot else task.node_id,
        negated_created_ns=-task.meta.created_ns,
        id=task.id,
        service_id=service.id,
        changed_ns=task.ended_ns or task.meta.updated_ns,
        searchable=join_searchable(task.slot_name, get_image_name(task.spec), node_name, error),
        is_current=(is_latest_run and (is_wanted or has_completed))
        or (state is TaskState.RUNNING and is_node_up),
        has_problem=bool(error)
        or state in _FAILED_STATES
        or (should_run and is_temporarily_down(node)),
        is_running=is_latest_run and counts_as_running(task, node),
        is_desired=is_node_up and counts_as_desired(task),
        is_steady=task.desired_state < TaskState.REMOVE and is_steady(task, is_node_up=is_node_up),
        has_running_error=has_port_fault
        or (bool(error) and (state is TaskState.RUNNING or bool(task.ending_task_id))),
        restarts=task.attempt if is_wanted and is_latest_run else 0,
        has_recent_crashes=has_recent_crashes(task),
        reservation=get_resources(task)[0] if should_run and is_node_up else _NO_RESOURCES,
    )


def get_node_inputs(node: Node | None) -> object:
    """Return the node properties that its tasks' index entries depend on."""
    return node and (node.display_name, is_up(node), is_temporarily_down(node))


def get_service_inputs(service: Service | None) -> object:
    """Return the service properties that its tasks' index entries depend on."""
    return service and (service.job and service.job.iteration,)


def get_recency_key(entry: TaskEntry) -> tuple[int, str]:
    """Return a sort key that puts the latest change first."""
    return -entry.changed_ns, entry.id


def get_resources(task: Task) -> tuple[ResourceAmount, ResourceAmount]:
    """Return a task's reservation and limit."""
    if (resources := task.spec.Resources) is None:
        return _NO_RESOURCES, _NO_RESOURCES
    reserved, limit = resources.Reservations, resources.Limits
    return (
        ResourceAmount(reserved.NanoCPUs, reserved.MemoryBytes) if reserved else _NO_RESOURCES,
        ResourceAmount(limit.NanoCPUs, limit.MemoryBytes) if limit else _NO_RESOURCES,
    )
