"""The steps of a trial restore: stage the volumes, and run each replica on them in turn."""

from __future__ import annotations

from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.data.operations.driver import Driver, OperationRun
from manager.data.operations.steps import StepFailed, StepLacksSpace
from manager.data.operations.task_output import read_last_lines
from manager.data.repositories.open import wait_for_turn
from manager.data.restores.core.progress import get_restore, update_volume
from manager.data.restores.core.snapshots import SHORT_ID_LENGTH
from manager.data.restores.core.volumes import fit_to_schema
from manager.data.restores.stage import stage_volumes
from manager.data.trials.core.plan import explain_interruption, list_consumers
from manager.data.trials.core.records import record_trial
from manager.data.trials.core.task import build_trial_task, isolate_task
from manager.data.trials.core.verdict import describe_evidence, excuse_failure, explain_end
from manager.dispatcher.core.member_names import get_container_id
from manager.orchestrator.core.new_task import with_wire_version
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.trial import Trial, TrialOutcome, TrialReplica
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import get_node_name
from skep.api.errors import Conflict, SkepError, Unavailable
from skep.api.ids import new_object_id
from skep.api.labels.table.backups import BACKUP_TRIAL_START
from skep.api.types.data.volume_steps import (
    SNAPSHOT_LISTING,
    ExaminedTask,
    ExamineTask,
    ListSnapshots,
    MeasureMemory,
    PartialSnapshots,
)
from skep.api.types.tasks import TaskState
from skep.process.printable import sanitize_line
from skep.process.tasks import wait_first
from skep.process.times import DAY_NS

_MIN_MEMORY_BYTES: Final = 128 << 20
_START_TIMEOUT_S: Final = 3600.0
_REPORT_DELAY_S: Final = 2.0
_POLL_INTERVAL_S: Final = 0.5


class _NoVerdict(Conflict):
    """A trial ends for a reason that says nothing about its backup."""

    def __init__(self, outcome: TrialOutcome, message: str) -> None:
        super().__init__(message)
        self.outcome = outcome


class TrialDriver(Driver):
    """Does all its work while production runs. The operation's cleanup then discards the data."""

    async def prepare(self, run: OperationRun) -> None:
        """Run the trial, and store its outcome."""
        try:
            await wait_first(_give_way(run), _run_trial(run))
        except Unavailable:
            raise
        except SkepError as error:
            await _update_trial(run, outcome=_judge(run, error))
            raise
        await _update_trial(run, outcome=TrialOutcome.PROVEN)

    def describe_result(self, view: View, operation: VolumeOperation) -> str:
        """Say what the trial has shown."""
        names = ", ".join(operation.subjects)
        if evidence := "; ".join(replica.evidence for replica in _get_trial(operation).replicas):
            return f"the last backup of {names} is proven: {evidence}"
        return (
            f"the last backup of {names} can be restored, but no service was started on it: see "
            f"the label {BACKUP_TRIAL_START}"
        )

    def on_end(self, tx: Transaction, operation: VolumeOperation) -> None:
        """Record the result, unless the stack has changed scopes since the start."""
        if not operation.former_scope_id:
            record_trial(tx, operation)


def _judge(run: OperationRun, error: SkepError) -> TrialOutcome:
    if isinstance(error, _NoVerdict):
        return error.outcome
    if isinstance(error, StepLacksSpace):
        return TrialOutcome.INCONCLUSIVE
    if explain_interruption(run.view(), run.operation):  # `_give_way` has yet to notice it
        return TrialOutcome.INTERRUPTED
    return excuse_failure(run.view(), run.operation) or TrialOutcome.FAILED


async def _give_way(run: OperationRun) -> None:
    while not (reason := explain_interruption(run.view(), run.operation)):
        if run.store.now_ns() - run.operation.meta.created_ns > DAY_NS:
            message = f"gave up after a day: {run.operation.message}"
            raise _NoVerdict(TrialOutcome.INCONCLUSIVE, message)
        await run.clock.sleep(_POLL_INTERVAL_S)
    raise _NoVerdict(TrialOutcome.INTERRUPTED, reason)


async def _run_trial(run: OperationRun) -> None:
    if not _get_trial(run.operation).memory_bytes:
        await _find_snapshots(run)
        await _limit_memory(run)
    await stage_volumes(run, isolate_task)
    for index, replica in enumerate(_get_trial(run.operation).replicas):
        if not replica.evidence:
            await _run_replica(run, index)
        # The next replica may write to the same volume, and a mounted one cannot be discarded.
        await run.wait_while(partial(_explain_removal, run, index), _START_TIMEOUT_S)


async def _find_snapshots(run: OperationRun) -> None:
    """Look the snapshots up as a restore would, which needs their receipts too."""
    for index, volume in enumerate(get_restore(run.operation).volumes):
        assert volume.snapshot is not None
        id_, repository = volume.snapshot.ID, await wait_for_turn(run, volume.repository)
        step = ListSnapshots(Repository=repository.access, Volume=volume.name, MayBePartial=True)
        listed, problem = await run.step(run.operation.target_node_id, step, SNAPSHOT_LISTING), ""
        if isinstance(listed, PartialSnapshots):  # the unreadable snapshot may be another volume's
            problem = f": {sanitize_line(listed.Problem, 2000)}"
            listed = listed.Snapshots
        if (snapshot := next((s for s in listed if s.ID.startswith(id_)), None)) is None:
            raise Conflict(
                f"the snapshot {id_[:SHORT_ID_LENGTH]} of {volume.name} is missing in "
                f"{volume.repository}{problem}"
            )
        snapshot = fit_to_schema(run.view(), snapshot)
        await run.update(partial(update_volume, index=index, snapshot=snapshot))


async def _limit_memory(run: OperationRun) -> None:
    """Give the trial's tasks half of the node's available memory, if that is enough for them."""
    node_id = run.operation.target_node_id
    spare_bytes = await run.step(node_id, MeasureMemory(), int) // 2
    for replica in list_consumers(run.view(), run.operation):
        resources = replica.spec.TaskTemplate.Resources
        reserved = resources and resources.Reservations and resources.Reservations.MemoryBytes
        if spare_bytes < (needed_bytes := max(reserved or 0, _MIN_MEMORY_BYTES)):
            raise _NoVerdict(
                TrialOutcome.INCONCLUSIVE,
                f"{get_node_name(run.view(), node_id)} can spare {spare_bytes >> 20} MiB of "
                f"memory, and {replica.name} needs {needed_bytes >> 20} MiB",
            )
    await _update_trial(run, memory_bytes=spare_bytes)


async def _run_replica(run: OperationRun, index: int) -> None:
    if not _get_replica(run.operation, index).task_id:
        await run.update(partial(_create_task, index, new_object_id()))
    replica = _get_replica(run.operation, index)
    name = run.view().services.require(replica.service_id).spec.Name

    def explain_start(view: View) -> str:
        task = view.tasks.get(replica.task_id)
        is_over = task is None or explain_end(task) or task.status.State is TaskState.RUNNING
        return "" if is_over else f"starting {name} on the restored data"

    await run.wait_while(explain_start, _START_TIMEOUT_S)
    await _check_running(run, name, replica)
    await run.report(f"examining {name}")
    container_id = get_container_id(run.view().tasks.require(replica.task_id))
    step = ExamineTask(
        OperationID=run.id,
        ContainerID=container_id,
        IsServer=replica.starts,
        Queries=replica.queries,
    )
    try:
        result = await run.step(run.operation.target_node_id, step, ExaminedTask)
    except StepFailed:
        await run.clock.sleep(_REPORT_DELAY_S)  # a task that has ended reports a better reason
        await _check_running(run, name, replica)
        raise
    evidence = describe_evidence(name, replica, has_health_check=result.HasHealthCheck)
    await run.update(partial(_pass_replica, index, evidence))


async def _check_running(run: OperationRun, name: str, replica: TrialReplica) -> None:
    task = run.view().tasks.get(replica.task_id)
    if not (reason := explain_end(task)):
        return
    await run.keep_output(await read_last_lines(run, task))
    if outcome := excuse_failure(run.view(), run.operation):
        raise _NoVerdict(outcome, f"{name} could not be tried: {reason}")
    message = f"{name} does not work on the restored data: {reason}"
    if replica.starts and replica.is_self_contained:
        raise Conflict(message)
    advice = f". If it needs a network or other data, label it {BACKUP_TRIAL_START}=false"
    raise _NoVerdict(TrialOutcome.INCONCLUSIVE, message + advice * replica.starts)


def _create_task(
    index: int, task_id: str, tx: Transaction, operation: VolumeOperation
) -> VolumeOperation:
    replica = replace(_get_replica(operation, index), task_id=task_id)
    tx.tasks.create(with_wire_version(tx, build_trial_task(tx, operation, replica, tx.now_ns)))
    return _with_replica(operation, index, replica)


def _pass_replica(
    index: int, evidence: str, tx: Transaction, operation: VolumeOperation
) -> VolumeOperation:
    replica = _get_replica(operation, index)
    if (task := tx.tasks.get(replica.task_id)) is not None:
        tx.tasks.update(replace(task, desired_state=TaskState.REMOVE))
    return _with_replica(operation, index, replace(replica, evidence=evidence))


def _explain_removal(run: OperationRun, index: int, view: View) -> str:
    is_left = _get_replica(run.operation, index).task_id in view.tasks
    return "removing the trial's task" if is_left else ""


async def _update_trial(run: OperationRun, **changes: object) -> None:
    await run.update(lambda _, o: replace(o, trial=replace(_get_trial(o), **changes)))


def _with_replica(operation: VolumeOperation, index: int, new: TrialReplica) -> VolumeOperation:
    trial = _get_trial(operation)
    replicas = [new if n == index else old for n, old in enumerate(trial.replicas)]
    return replace(operation, trial=replace(trial, replicas=replicas))


def _get_replica(operation: VolumeOperation, index: int) -> TrialReplica:
    return _get_trial(operation).replicas[index]


def _get_trial(operation: VolumeOperation) -> Trial:
    assert operation.trial is not None
    return operation.trial
