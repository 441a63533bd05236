"""List, inspect and cancel volume operations."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from msgspec.structs import replace

from manager.data.core.locations import may_list
from manager.data.operations.core.machine import explain_skipped_rollback, request_cancellation
from manager.data.operations.core.members import compute_primary_timeout_s
from manager.data.operations.core.tasks import START_TIMEOUT_S, list_tasks
from manager.data.operations.loop import OperationLoop
from manager.orchestrator.claims.core.consumers import State
from manager.routing.env import ClusterEnv
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.task import Task
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import get_node_name
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument, NotFound
from skep.api.types.data.volume_operations import VolumeOperationPhase, VolumeOperationStatus
from skep.api.types.data.volume_steps import StepEvent
from skep.api.types.tasks import TaskState
from skep.process.printable import sanitize_line
from skep.process.times import to_api_time


@dataclass(frozen=True, kw_only=True)
class DataEnv(ClusterEnv):
    """The environment of the routes for volume operations."""

    operation_loop: Callable[[], OperationLoop | None] = lambda: None


def list_operations(env: DataEnv, *, has_trials: bool = False) -> list[VolumeOperationStatus]:
    """Return the active and the recent operations, oldest first.

    has_trials:  include trials and data copies, whose kinds clients before 0.5.0 cannot read.
    """
    operations = sorted(env.store.view().volume_operations, key=lambda o: (o.sequence, o.id))
    return [
        _render_with_progress(env, o) for o in operations if has_trials or not (o.trial or o.origin)
    ]


def inspect_operation(env: DataEnv, ref: str) -> VolumeOperationStatus:
    """Return an operation. Errors: NotFound, InvalidArgument."""
    return _render_with_progress(env, _resolve(env, env.store.view(), ref))


async def cancel_operation(env: DataEnv, ref: str) -> VolumeOperationStatus:
    """Ask the leader to end an operation. Errors: NotFound, InvalidArgument, Conflict."""
    operation_id = _resolve(env, await env.store.read_current(), ref).id

    def change(tx: Transaction) -> None:
        operation = tx.volume_operations.require(operation_id)
        tx.volume_operations.update(request_cancellation(tx, operation))

    await env.store.update(change)
    return inspect_operation(env, operation_id)


def render_operation(
    state: State, operation: VolumeOperation, progress: StepEvent | None = None
) -> VolumeOperationStatus:
    """Return the API object of an operation."""
    tasks = list_tasks(state, operation) if operation.is_active else []
    return VolumeOperationStatus(
        ID=operation.id,
        Kind=operation.kind,
        Phase=operation.phase,
        Volumes=operation.subjects,
        Services=sorted({task.service_name for task in tasks}),
        Repository=operation.repository,
        SourceNode=get_node_name(state, operation.source_node_id),
        TargetNode=get_node_name(state, operation.target_node_id),
        Message=_describe_progress(state, operation, tasks),
        Notes=operation.notes,
        Drains=[get_node_name(state, node_id) for node_id in operation.drains],
        DoneBytes=progress.DoneBytes if progress else 0,
        TotalBytes=progress.TotalBytes if progress else 0,
        CreatedAt=to_api_time(operation.sequence),
        UpdatedAt=to_api_time(operation.meta.updated_ns or operation.sequence),
    )


def _describe_progress(state: State, operation: VolumeOperation, tasks: list[Task]) -> str:
    """Return an operation's message, and mention a rollback that runs or may follow."""
    message, restore = operation.message, operation.restore
    if not (message and restore and operation.is_active):
        return message
    if operation.rollback_cause:
        return f"rolling back: {message}"
    fallback = None if explain_skipped_rollback(state, restore) else restore.fallback
    awaits_health = operation.phase is VolumeOperationPhase.STARTING and any(
        task.status.State is TaskState.STARTING for task in tasks
    )
    if awaits_health and fallback and fallback.volumes and not fallback.broken_slots:
        timeout_s = compute_primary_timeout_s(operation) if restore.group else START_TIMEOUT_S
        return f"{message} (rolls back unless healthy within {timeout_s / 60:g} minutes)"
    return message


def _render_with_progress(env: DataEnv, operation: VolumeOperation) -> VolumeOperationStatus:
    loop = env.operation_loop()
    progress = None if loop is None else loop.get_progress(operation.id)
    status = render_operation(env.store.view(), operation, progress)
    may_read_logs = env.rights is UNRESTRICTED or env.rights.allows("logs", "task", operation.owner)
    return replace(status, Output=operation.output if may_read_logs else [])


def _resolve(env: DataEnv, state: State, ref: str) -> VolumeOperation:
    """Find an operation by its id, by a prefix of it, or by a volume that it works on now."""
    # The view of a request that writes is not filtered.
    operations = [o for o in state.volume_operations if may_list(env.rights, get_owner(o))]
    matches = [o for o in operations if ref == o.id or (o.is_active and ref in o.volumes)]
    matches = matches or [o for o in operations if o.is_active and ref in o.subjects]
    matches = matches or [operation for operation in operations if operation.id.startswith(ref)]
    name = sanitize_line(ref[:255])
    if not matches:
        raise NotFound(f"operation {name} not found: `skep volume operations` lists them")
    if len(matches) > 1:
        raise InvalidArgument(f"{name} matches several operations: use the whole id")
    return matches[0]
