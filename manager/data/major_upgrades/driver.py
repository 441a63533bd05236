"""The steps of a major upgrade, in the phases of a restore.

preparing  rehearse: dump the serving task, load with the new image, compare, and start it
stopping   the tasks stop, which shuts the clients out
finishing  dump the private server, load and compare again, and install the volumes
starting   the service has the new spec; if it cannot take writes, spec and data go back
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.data.backups.core.plan import find_service_container
from manager.data.major_upgrades.core.start import require_server
from manager.data.major_upgrades.core.switch import (
    check_unchanged,
    get_load,
    get_upgrade,
    may_have_served,
    switch_service,
)
from manager.data.major_upgrades.core.tasks import (
    Role,
    build_private_server,
    build_probes,
    build_trial,
    check_timelines,
    get_old_database,
    get_task_id,
)
from manager.data.major_upgrades.one_offs import run_tasks, stop_task
from manager.data.operations.driver import OperationRun
from manager.data.operations.steps import StepFailed
from manager.data.operations.task_output import read_last_lines
from manager.data.restores.core.progress import get_restore
from manager.data.restores.driver import RestoreDriver
from manager.data.restores.stage import stage_volumes
from manager.dispatcher.core.member_names import get_container_id
from manager.orchestrator.core.actions import SetDesiredState
from manager.orchestrator.core.apply_actions import apply_action
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.volume_operation import VolumeOperation
from skep.api.errors import Conflict
from skep.api.types.data.volume_steps import ExaminedTask, ExamineTask, StageDump, StepDone
from skep.api.types.tasks import TaskState
from skep.process.times import SECOND_NS

# What a rehearsal does not include: the old server's stop and the new one's start.
_RESTART_S: Final = 5
_FORMATION_S: Final = 15
_CLONE_SHARE: Final = 0.5
"""A group takes writes only after its first clone, which is faster than the load."""


class MajorUpgradeDriver(RestoreDriver):
    """Restores a database from its own dump. A rollback is that of any restore."""

    async def prepare(self, run: OperationRun) -> None:
        """Rehearse the load while the old server serves, and say how long the stop will be."""
        if run.operation.rollback_cause:
            await super().prepare(run)
            return
        if not get_upgrade(run.operation).stop_s:
            if not get_load(run.operation).task_id:
                await run.update(_begin_rehearsal)
                await _dump(run, _find_serving_container(run))
            await super().prepare(run)
            await run.update(_estimate_stop)
        if not get_upgrade(run.operation).is_rehearsed:
            await _try_new_server(run)
            await run.update(_end_rehearsal)
        await stop_task(run, get_task_id(run.operation, Role.TRIAL), "ending the rehearsal")

    def on_stop(self, tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
        """Check that the server which was rehearsed still has all commits."""
        if not operation.rollback_cause:
            check_unchanged(tx, operation)
            if require_server(tx, get_upgrade(operation).old).slot != get_load(operation).slot:
                raise Conflict("the group has changed its primary meanwhile: deploy again")
        return super().on_stop(tx, operation)

    async def finish(self, run: OperationRun) -> None:
        """Load the last dump, and install the result."""
        if not (run.operation.rollback_cause or run.operation.is_irreversible):
            if not get_load(run.operation).task_id:
                await _dump_privately(run)
            await stage_volumes(run)
            await stop_task(run, get_task_id(run.operation, Role.SERVER), "stopping the old server")
            await super().prepare(run)
            check_unchanged(run.view(), run.operation)
        await super().finish(run)

    def on_switch(self, tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
        """Change the service with its data."""
        operation = super().on_switch(tx, operation)
        switch_service(tx, operation)
        return operation

    def on_failed_start(
        self, tx: Transaction, operation: VolumeOperation, cause: str
    ) -> VolumeOperation:
        """Go back to the old version, unless that could lose a write."""
        settled = (
            operation
            if may_have_served(tx, operation)
            else super().on_failed_start(tx, operation, cause)
        )
        if settled.rollback_cause:
            return settled
        note = "the new version stays, since it may have taken writes"
        return replace(operation, notes=[*dict.fromkeys([*operation.notes, note])])

    def describe_result(self, view: View, operation: VolumeOperation) -> str:
        """Name the version that the service now has."""
        plan, title = get_upgrade(operation).plan, get_old_database(view, operation).recipe.title
        if operation.rollback_cause:
            return f"{plan.service} is back on {title} {plan.old_version}, with its data"
        return f"{plan.service} has {title} {plan.new_version}"


def _begin_rehearsal(tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
    return replace(operation, upgrade=replace(get_upgrade(operation), started_ns=tx.now_ns))


def _estimate_stop(tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
    upgrade = get_upgrade(operation)
    elapsed_s = max(tx.now_ns - upgrade.started_ns, 0) / SECOND_NS
    group_s = _FORMATION_S + _CLONE_SHARE * elapsed_s if operation.group else 0
    stop_s = round(elapsed_s + _RESTART_S + group_s)
    return replace(operation, upgrade=replace(upgrade, stop_s=stop_s))


async def _try_new_server(run: OperationRun) -> None:
    """Start the new spec on the loaded data. After the switch, a failure may have no way back."""
    trial = build_trial(run.view(), run.operation, run.store.now_ns())
    activity = "starting the new server without a network"
    [trial] = await run_tasks(run, [trial], TaskState.RUNNING, activity)
    step = ExamineTask(
        OperationID=run.id, ContainerID=get_container_id(trial), IsServer=True, Queries=[]
    )
    await run.step(run.operation.target_node_id, step, ExaminedTask)


def _end_rehearsal(tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
    """Announce the stop, and make the load due again."""
    upgrade, restore = get_upgrade(operation), get_restore(operation)
    apply_action(tx, SetDesiredState(get_load(operation).task_id, TaskState.REMOVE))
    volumes = [
        replace(v, load=replace(v.load, task_id=""), is_staged=False) if v.load else v
        for v in restore.volumes
    ]
    length = f"{upgrade.stop_s} s" if upgrade.stop_s < 120 else f"{round(upgrade.stop_s / 60)} min"
    return replace(
        operation,
        upgrade=replace(upgrade, is_rehearsed=True),
        restore=replace(restore, volumes=volumes),
        notes=[*operation.notes, f"the rehearsal has passed, so it now stops for about {length}"],
    )


def _find_serving_container(run: OperationRun) -> str:
    name, node_id = get_upgrade(run.operation).plan.service, run.operation.target_node_id
    return find_service_container(run.view(), name, get_load(run.operation).slot, node_id)


async def _dump(run: OperationRun, container_id: str) -> None:
    """Write a container's dump to the staging volume from which a restore loads."""
    operation, volumes = run.operation, get_restore(run.operation).volumes
    await run.report("dumping the database")
    step = StageDump(
        OperationID=run.id,
        Index=len(volumes) + next(n for n, volume in enumerate(volumes) if volume.load),
        Owner=operation.owner,
        ContainerID=container_id,
        Dump=get_old_database(run.view(), operation).build_upgrade_dump(),
    )
    await run.step(operation.target_node_id, step, StepDone)


async def _dump_privately(run: OperationRun) -> None:
    """Start the old server without a port, and dump it."""
    server = build_private_server(run.view(), run.operation, run.store.now_ns())
    if server.id not in run.view().tasks:
        await _check_group(run)
    [server] = await run_tasks(run, [server], TaskState.RUNNING, "starting the old server alone")
    try:
        await _dump(run, get_container_id(server))
    except StepFailed as error:
        if not error.output:
            await run.keep_output(await read_last_lines(run, server))
        raise


async def _check_group(run: OperationRun) -> None:
    if probes := build_probes(run.view(), run.operation, run.store.now_ns()):
        probes = await run_tasks(run, probes, TaskState.COMPLETE, "reading the members' timelines")
        outputs = {probe.slot: await read_last_lines(run, probe) for probe in probes}
        check_timelines(outputs, get_load(run.operation).slot)
