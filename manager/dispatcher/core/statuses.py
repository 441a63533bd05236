"""Task status reports from agents: reject invalid ones, skip duplicates, and update the task."""

from __future__ import annotations

from functools import lru_cache

from msgspec import json
from msgspec.structs import replace

from manager.orchestrator.core.reload_progress import record_progress
from manager.state.core.additions import FIELDS
from manager.state.objects.task import Task
from manager.state.queries.task_state import apply_status
from skep.api.anonymous_volumes import MAX_IMAGE_VOLUMES, is_anonymous_volume_name
from skep.api.errors import Forbidden, InvalidArgument
from skep.api.types.data.claims import KEEPS_ANONYMOUS_LABEL
from skep.api.types.data.replication import ReplicationStatus
from skep.api.types.deploys.readiness import MAX_PORTS
from skep.api.types.tasks import TaskState, TaskStatus
from skep.process.printable import sanitize_line
from skep.process.times import from_api_time, to_api_time

_AGENT_STATES = frozenset(
    {
        TaskState.ACCEPTED,
        TaskState.PREPARING,
        TaskState.READY,
        TaskState.STARTING,
        TaskState.RUNNING,
        TaskState.COMPLETE,
        TaskState.SHUTDOWN,
        TaskState.FAILED,
        TaskState.REJECTED,
    }
)
"""States that agents report; only managers set the others."""

_MAX_ADDRESS_LENGTH = 64
_MAX_IMAGE_BYTES = 8 << 10
_MAX_SETTINGS = 20
_MAX_SETTING_LENGTH = 64

# Cached, because tasks that were assigned together have the same timestamp.
_parse_stored_time = lru_cache(maxsize=1024)(from_api_time)


class InvalidReportedState(InvalidArgument):
    """The status has a state that agents must not report."""

    def __init__(self, task_id: str, state: TaskState) -> None:
        super().__init__(f"task {task_id}: a node does not report the state {state.value!r}")


class ForeignTask(Forbidden):
    """A node may only report its own tasks."""

    def __init__(self, task_id: str, node_id: str) -> None:
        super().__init__(f"task {task_id} is not assigned to node {node_id}")


def check_report(task_id: str, status: TaskStatus) -> None:
    """Reject a state that only managers may set. Errors: InvalidReportedState."""
    if status.State not in _AGENT_STATES:
        raise InvalidReportedState(task_id, status.State)


def apply_report(task: Task, node_id: str, status: TaskStatus, now_ns: int) -> Task:
    """Return the task with its reported status; the same object if nothing changes.

    An observed state only moves forward: late and repeated reports change nothing. The node's
    timestamp is clamped between the previous report's timestamp and `now_ns`.
    Errors:  ForeignTask.
    """
    if task.node_id != node_id or task.status.State < TaskState.ASSIGNED:
        raise ForeignTask(task.id, node_id)
    old_status = task.status
    if status.State < old_status.State:
        return _with_unknown_role(task)
    if status.State > TaskState.RUNNING and status.State is old_status.State:
        return task
    timestamp_ns = min(from_api_time(status.Timestamp) or now_ns, now_ns)
    timestamp_ns = max(timestamp_ns, _parse_stored_time(old_status.Timestamp))
    reload = None if task.reload is None else status.Reload
    status = replace(status, Timestamp=to_api_time(timestamp_ns), Reload=reload)
    if status.UnnamedVolumes is not None:
        status = replace(
            status, UnnamedVolumes=_filter_anonymous_volumes(task, status.UnnamedVolumes)
        )
    return record_progress(apply_status(task, status, now_ns), now_ns)


def _with_unknown_role(task: Task) -> Task:
    """Withdraw the role of a member that starts again, since a power cut has lost its state."""
    if task.status.Replication in (None, ReplicationStatus()):
        return task
    return replace(task, status=replace(task.status, Replication=ReplicationStatus()))


def limit_readiness(status: TaskStatus, schema: int) -> TaskStatus:
    """Bound and sanitize a report on ports. Drop it while some manager could not store it."""
    if (report := status.Readiness) is None:
        return status
    if schema < FIELDS[TaskStatus]["Readiness"]:
        return replace(status, Readiness=None)
    ports = tuple(
        replace(port, Address=sanitize_line(port.Address, _MAX_ADDRESS_LENGTH))
        for port in report.Ports[:MAX_PORTS]
    )
    report = replace(report, Ports=ports, OtherPorts=report.OtherPorts[:MAX_PORTS])
    return replace(status, Readiness=report)


def limit_replication(status: TaskStatus, schema: int) -> TaskStatus:
    """Drop a member's role while some manager could not store it."""
    is_storable = status.Replication is None or schema >= FIELDS[TaskStatus]["Replication"]
    return status if is_storable else replace(status, Replication=None)


def limit_image(status: TaskStatus, schema: int) -> TaskStatus:
    """Drop an image's settings if they are too large, or some manager could not store them."""
    is_storable = status.Image is None or (
        schema >= FIELDS[TaskStatus]["Image"] and len(json.encode(status.Image)) <= _MAX_IMAGE_BYTES
    )
    return status if is_storable else replace(status, Image=None)


def limit_settings(status: TaskStatus, schema: int) -> TaskStatus:
    """Bound and sanitize a report on settings. Drop it while some manager could not store it."""
    if (report := status.Settings) is None:
        return status
    if schema < FIELDS[TaskStatus]["Settings"]:
        return replace(status, Settings=None)
    names = tuple(sanitize_line(name, _MAX_SETTING_LENGTH) for name in report.Names[:_MAX_SETTINGS])
    return replace(status, Settings=replace(report, Names=names))


def _filter_anonymous_volumes(task: Task, volumes: list[str]) -> list[str] | None:
    """Keep only the anonymous volumes of the task's slot, so that a node cannot claim others."""
    if KEEPS_ANONYMOUS_LABEL not in task.service_labels:
        return None
    slot_volumes = [
        name for name in volumes if is_anonymous_volume_name(task.service_name, task.slot, name)
    ]
    return slot_volumes[: 2 * MAX_IMAGE_VOLUMES] or None
