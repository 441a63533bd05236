"""Load a fetched dump into staging volumes, by a one-off task that outlives a leader."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.data.operations.driver import OperationRun
from manager.data.operations.steps import StepLacksSpace
from manager.data.operations.task_output import read_last_lines
from manager.data.restores.core.comparison import (
    explain_differences,
    explain_no_comparison,
    list_load_notes,
    permits_differences,
)
from manager.data.restores.core.load_script import IMAGE_WRITES, describe_lost_writes
from manager.data.restores.core.load_task import (
    build_load_task,
    explain_load,
    find_load_recipe,
    list_other_paths,
    list_subpaths,
    map_loaded_targets,
)
from manager.data.restores.core.progress import get_restore, update_volume
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.core.new_task import with_wire_version
from manager.state.core.transaction import Transaction
from manager.state.objects.restore import DumpLoad
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.compatibility import is_change_disabled
from skep.api.behavior_changes.v0_5_data import LOADS_ELSEWHERE
from skep.api.databases import declares_database
from skep.api.errors import Conflict
from skep.api.ids import new_object_id
from skep.api.labels.table.backups import BACKUP_LOAD, BACKUP_STOP
from skep.api.labels.table.databases import DATABASE_PATH
from skep.api.reasons.tasks import TaskReason
from skep.api.types.data.volume_operations import VolumeOperationKind
from skep.api.types.data.volume_steps import CreateStaging, StepDone, build_staging_name
from skep.api.types.tasks import TaskState

AdaptTask = Callable[[Task, VolumeOperation], Task]
"""Changes the task of a load before it is stored."""

_LOAD_TIMEOUT_S: Final = 48 * 3600.0
_REMEDY: Final = (
    f"; `skep volume restore --raw` gives you the dump, and with {BACKUP_STOP}=true later backups "
    "need no load"
)
_PATH_REMEDY: Final = f"; {DATABASE_PATH} must name the same file as when the dump was made"
_OVERRIDE: Final = "; `skep volume restore --no-rollback` takes it anyway"


async def load_dump(
    run: OperationRun, index: int, dump_volume: str, owner: str, adapt: AdaptTask
) -> None:
    """Start the task of the nth volume unless it exists, and wait until it has succeeded.

    The task also fills the other volumes of the same dump, which get its id. The loop of one-off
    tasks deletes it once the operation has ended.
    Errors:  Conflict, Unavailable.
    """
    load = _get_load(run.operation, index)
    service = _require_service(run.view(), run.operation, load)
    targets = map_loaded_targets(service, get_restore(run.operation).volumes, load)
    if not load.task_id:
        for n, target in targets.items():
            folders = list_subpaths(service, target)
            step = CreateStaging(OperationID=run.id, Index=n, Owner=owner, Folders=folders)
            await run.step(run.operation.target_node_id, step, StepDone)
        load = replace(load, task_id=new_object_id())
        await run.update(partial(_create_task, load, targets, dump_volume, adapt))
    task_id = load.task_id
    await run.wait_while(lambda view: explain_load(view.tasks.get(task_id)), _LOAD_TIMEOUT_S)
    task = run.view().tasks.get(task_id)
    if task is not None and TaskReason.DISK_FULL in task.reasons:
        raise StepLacksSpace(f"the dump cannot be loaded: {_explain_failure(task)}")
    lines = await read_last_lines(run, task)
    if task is None or task.status.State is not TaskState.COMPLETE:
        await run.keep_output(lines)
        is_backup = not (run.operation.origin or run.operation.upgrade)
        if differences := explain_differences(lines):
            is_restore = is_backup and run.operation.kind is VolumeOperationKind.RESTORE
            raise Conflict(differences + (_OVERRIDE if is_restore else ""))
        raise Conflict(_describe_failure(run.operation, index, service, task))
    if run.operation.upgrade and (reason := explain_no_comparison(lines)):
        raise Conflict(f"the loaded data was not compared with the old server's: {reason}")
    for note in list_load_notes(get_restore(run.operation).volumes[min(targets)].name, lines):
        await run.add_note(note)
    paths = list_other_paths(service, [*targets.values()])
    notes = [note for note in map(describe_lost_writes, paths) if note in "\n".join(lines)]
    for note in (*notes, *(line for line in lines if line.startswith(IMAGE_WRITES))):
        await run.add_note(f"warning: {note}")


def _permits_writes_below(state: State, service: Service) -> bool:
    """Return whether the level lets a load succeed whose discarded files may be mere logs."""
    return is_change_disabled(state, LOADS_ELSEWHERE) and not declares_database(service.spec.Labels)


def _get_load(operation: VolumeOperation, index: int) -> DumpLoad:
    load = get_restore(operation).volumes[index].load
    assert load is not None
    return load


def _require_service(state: State, operation: VolumeOperation, load: DumpLoad) -> Service:
    service = state.services.get(load.service_id)
    if service is None or service.is_removed or service.spec.TaskTemplate.ContainerSpec is None:
        raise Conflict("the service that should load the dump was removed")
    return operation.upgrade.new if operation.upgrade else service


def _create_task(
    load: DumpLoad,
    targets: dict[int, str],
    dump_volume: str,
    adapt: AdaptTask,
    tx: Transaction,
    operation: VolumeOperation,
) -> VolumeOperation:
    service = _require_service(tx, operation, load)
    task = build_load_task(
        service,
        load,
        operation_id=operation.id,
        node_id=operation.target_node_id,
        data_volumes={path: build_staging_name(operation.id, n) for n, path in targets.items()},
        dump_volume=dump_volume,
        now_ns=tx.now_ns,
        permits_writes_below=_permits_writes_below(tx, service),
        permits_differences=permits_differences(tx, operation),
    )
    tx.tasks.create(with_wire_version(tx, adapt(task, operation)))
    for index, target in targets.items():
        operation = update_volume(tx, operation, index, load=replace(load, target=target))
    return operation


def _describe_failure(
    operation: VolumeOperation, index: int, service: Service, task: Task | None
) -> str:
    is_stopped = task is None or task.desired_state > TaskState.COMPLETE
    outcome = f"{'was interrupted' if is_stopped else 'has failed'}: {_explain_failure(task)}"
    if operation.upgrade:
        return f"the load {outcome}"
    if (recipe := find_load_recipe(service, _get_load(operation, index))) is None:
        return f"the command of {BACKUP_LOAD} {outcome}"
    message = f"the load of the {recipe.title} recipe {outcome}"
    if is_stopped or operation.origin:
        return message
    return message + (_REMEDY if recipe.servers else _PATH_REMEDY)


def _explain_failure(task: Task | None) -> str:
    if task is None:
        return "its task was removed"
    reason = (task.one_off and task.one_off.stop_reason) or task.status.Err
    return reason.removeprefix("task: ") or "its task was stopped"
