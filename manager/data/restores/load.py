"""Load a fetched dump into a staging volume, by a one-off task that outlives a leader."""

from __future__ import annotations

from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.data.operations.driver import OperationRun
from manager.data.operations.task_output import read_last_lines
from manager.data.restores.core.load_task import build_load_task, explain_load
from manager.data.restores.core.progress import get_restore, update_volume
from manager.orchestrator.core.new_task import with_wire_version
from manager.state.core.transaction import Transaction
from manager.state.objects.task import Task
from manager.state.objects.volume_operation import VolumeOperation
from skep.api.errors import Conflict
from skep.api.ids import new_object_id
from skep.api.labels.table.backups import BACKUP_LOAD
from skep.api.types.tasks import TaskState
from skep.api.types.volume_steps import CreateStaging, StepDone, build_staging_name

_LOAD_TIMEOUT_S: Final = 48 * 3600.0


async def load_dump(run: OperationRun, index: int, dump_index: int, owner: str) -> None:
    """Start the task of the nth volume unless it exists, and wait until it has succeeded.

    The loop of one-off tasks deletes it once the operation has ended.
    Errors:  Conflict, Unavailable.
    """
    if not _get_task_id(run.operation, index):
        step = CreateStaging(OperationID=run.id, Index=index, Owner=owner)
        await run.step(run.operation.target_node_id, step, StepDone)
        await run.update(partial(_create_task, index, dump_index, new_object_id()))
    task_id = _get_task_id(run.operation, index)
    await run.wait_while(lambda view: explain_load(view.tasks.get(task_id)), _LOAD_TIMEOUT_S)
    task = run.view().tasks.get(task_id)
    if task is None or task.status.State is not TaskState.COMPLETE:
        await run.keep_output(await read_last_lines(run, task))
        raise Conflict(f"the command of {BACKUP_LOAD.name} has failed: {_explain_failure(task)}")


def _get_task_id(operation: VolumeOperation, index: int) -> str:
    load = get_restore(operation).volumes[index].load
    return load.task_id if load else ""


def _create_task(
    index: int, dump_index: int, task_id: str, tx: Transaction, operation: VolumeOperation
) -> VolumeOperation:
    load = get_restore(operation).volumes[index].load
    assert load is not None
    service = tx.services.get(load.service_id)
    if service is None or service.is_removed or service.spec.TaskTemplate.ContainerSpec is None:
        raise Conflict("the service that should load the dump was removed")
    load = replace(load, task_id=task_id)
    task = build_load_task(
        service,
        load,
        operation_id=operation.id,
        node_id=operation.target_node_id,
        data_volume=build_staging_name(operation.id, index),
        dump_volume=build_staging_name(operation.id, dump_index),
        now_ns=tx.now_ns,
    )
    tx.tasks.create(with_wire_version(tx, task))
    return update_volume(tx, operation, index, load=load)


def _explain_failure(task: Task | None) -> str:
    if task is None:
        return "its task was removed"
    reason = (task.one_off and task.one_off.stop_reason) or task.status.Err
    return reason.removeprefix("task: ") or "its task was stopped"
