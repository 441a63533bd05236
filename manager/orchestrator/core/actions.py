"""Changes that an orchestrator plans; its loop applies them in one transaction."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from manager.state.objects.group import GroupRecord
from manager.state.objects.task import Task
from skep.api.types.services import UpdateStatus
from skep.api.types.tasks import TaskSpec, TaskState


class CreateTask(Struct, frozen=True):
    """Create a task."""

    task: Task


class SetDesiredState(Struct, frozen=True):
    """Change a task's desired state."""

    task_id: str
    state: TaskState


class ReloadTask(Struct, frozen=True):
    """Switch a running task to a spec with different secret and config versions."""

    task_id: str
    spec: TaskSpec
    spec_version: int
    requested_ns: int


class RejectTask(Struct, frozen=True):
    """Set a task's observed state to REJECTED, because it may no longer run on its node."""

    task_id: str
    reason: str


class SetWaitReason(Struct, frozen=True):
    """Record in a task's status why the task is waiting."""

    task_id: str
    reason: str


class DeleteTask(Struct, frozen=True):
    """Delete a terminated task."""

    task_id: str


class DeleteService(Struct, frozen=True):
    """Delete a removed service once its last task is gone."""

    service_id: str


class SetUpdateStatus(Struct, frozen=True):
    """Set the `UpdateStatus` of a service when its update starts, pauses or completes."""

    service_id: str
    status: UpdateStatus


class RollBack(Struct, frozen=True):
    """Restore a service's previous spec after a failed update, and set its update status."""

    service_id: str
    status: UpdateStatus


class UndoRotation(Struct, frozen=True):
    """Return a service to the secret and config versions with which it has worked.

    working_versions:  maps the id of each rotated version to that of the working version.
    cause:             describes the failed task, for the update's status.
    """

    service_id: str
    working_versions: Mapping[str, str]
    cause: str


class RecordRelease(Struct, frozen=True):
    """Record that a release of a service has run, so that it no longer waits for dependencies.

    `release` is a digest of the task template (see started_releases.py).
    """

    service_id: str
    release: str


class RecordGroup(Struct, frozen=True):
    """Store or delete the record of a replication group."""

    service_id: str
    record: GroupRecord | None


Action = (
    CreateTask
    | SetDesiredState
    | ReloadTask
    | RejectTask
    | SetWaitReason
    | DeleteTask
    | DeleteService
    | SetUpdateStatus
    | RollBack
    | UndoRotation
    | RecordRelease
    | RecordGroup
)


class ReconcilePlan(Struct, frozen=True):
    """The actions to apply now, and when to reconcile again (`wake_ns`; 0 if not needed)."""

    actions: list[Action]
    wake_ns: int = 0
