"""Run and stop the one-off tasks of an upgrade. They outlive a leader."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from manager.data.operations.core.tasks import START_TIMEOUT_S
from manager.data.operations.driver import OperationRun
from manager.data.operations.task_output import read_last_lines
from manager.data.trials.core.verdict import explain_end
from manager.orchestrator.core.actions import SetDesiredState
from manager.orchestrator.core.apply_actions import apply_action
from manager.orchestrator.core.new_task import with_wire_version
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.task import Task
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.targets import is_live_task
from skep.api.errors import Conflict
from skep.api.types.tasks import TaskState


async def run_tasks(
    run: OperationRun, tasks: Sequence[Task], wanted: TaskState, activity: str
) -> list[Task]:
    """Create tasks unless they exist, and return them in the wanted state. Errors: Conflict."""

    def create(tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
        for task in (task for task in tasks if task.id not in tx.tasks):
            tx.tasks.create(with_wire_version(tx, task))
        return operation

    def explain(task_id: str, view: View) -> str:
        task = view.tasks.get(task_id)
        return "" if task is None or task.status.State is wanted or explain_end(task) else activity

    await run.update(create)
    arrived = []
    for task_id in (task.id for task in tasks):
        await run.wait_while(partial(explain, task_id), START_TIMEOUT_S)
        task = run.view().tasks.get(task_id)
        if task is None or task.status.State is not wanted:
            await run.keep_output(await read_last_lines(run, task))
            raise Conflict(f"{activity} has failed: {explain_end(task)}")
        arrived.append(task)
    return arrived


async def stop_task(run: OperationRun, task_id: str, activity: str) -> None:
    """Remove a task and wait for its end, since a mounted volume cannot be replaced."""

    def explain(view: View) -> str:
        task = view.tasks.get(task_id)
        return activity if task and is_live_task(task) else ""

    await run.store.update(lambda tx: apply_action(tx, SetDesiredState(task_id, TaskState.REMOVE)))
    await run.wait_while(explain, START_TIMEOUT_S)
