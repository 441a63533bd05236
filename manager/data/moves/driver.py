"""The steps of a move: live passes of rsync, a final pass without writers, and the install."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from manager.data.moves.core.drains import settle_drains
from manager.data.moves.core.plan import check_move, explain_queue, list_flush_commands
from manager.data.operations.cleanups import describe_kept_copy
from manager.data.operations.core.machine import advise_return, build_kept_name
from manager.data.operations.core.tasks import explain_needed_member
from manager.data.operations.driver import Driver, OperationRun
from manager.data.operations.steps import StepFailed
from manager.dispatcher.core.member_names import get_container_id
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.volume_operation import Cleanup, VolumeOperation
from manager.state.queries.node_status import get_node_name
from manager.state.queries.peer_address import get_peer_address
from manager.state.queries.standby_copies import list_standby_copies
from skep.api.types.data.volume_steps import (
    CopyResult,
    CopyVolumes,
    FlushTask,
    InstallVolume,
    KeptCopy,
    OfferVolumes,
    SeedMove,
    StepDone,
    VolumeDefinition,
    VolumeOffer,
    build_staging_name,
)

_MAX_LIVE_PASSES: Final = 6
_SHORT_PASS_S: Final = 1.0
_MIN_GAIN: Final = 0.7
"""Another live pass is worth its time only if the last one took at most this share of its own."""
_QUEUE_TIMEOUT_S: Final = 24 * 3600.0
_GROUP_TIMEOUT_S: Final = 3600.0


class MoveDriver(Driver):
    """Moves the volumes of an operation from its source node to its target node."""

    async def prepare(self, run: OperationRun) -> None:
        """Copy until a pass is short, or no shorter than the one before."""
        await run.wait_while(lambda view: explain_queue(view, run.operation), _QUEUE_TIMEOUT_S)
        await _seed_from_standby_copies(run)
        await run.wait_while(
            lambda view: explain_needed_member(view, run.operation, run.store.now_ns()),
            _GROUP_TIMEOUT_S,
        )
        previous_s, may_flush = float("inf"), True
        for number in range(_MAX_LIVE_PASSES):
            may_flush = may_flush and await _flush(run)
            await run.report("copying what has changed" if number else "copying the data")
            started_s = run.clock.now_s()
            await _copy(run, is_final=False)
            duration_s = run.clock.now_s() - started_s
            if duration_s < _SHORT_PASS_S or duration_s > previous_s * _MIN_GAIN:
                break
            previous_s = duration_s
        check_move(run.view(), run.operation)

    async def finish(self, run: OperationRun) -> None:
        """Copy the last changes, and give the staging volumes their names."""
        if not run.operation.copied:
            await run.report("copying the last changes, and verifying the copy")
            definitions = await _copy(run, is_final=True)
            await run.update(lambda _, operation: _record_copy(operation, definitions))
        operation = run.operation
        target_id = operation.target_node_id
        for index, volume in enumerate(operation.copied):
            step = InstallVolume(
                Source=build_staging_name(operation.id, index),
                Volume=volume,
                Sequence=operation.sequence,
                KeptName=build_kept_name(operation, volume.Name, target_id),
            )
            kept = await run.step(target_id, step, KeptCopy)
            if note := describe_kept_copy(run.view(), operation, target_id, volume.Name, kept.Name):
                await run.add_note(note)

    def on_switch(self, tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
        """Check once more that the tasks can start on the target node."""
        check_move(tx, operation)
        return operation

    def on_failed_start(
        self, tx: Transaction, operation: VolumeOperation, cause: str
    ) -> VolumeOperation:
        """Name the way back. The data is the same, so a rollback could only lose new writes."""
        notes = [*operation.notes, advise_return(operation, operation.volumes[0])]
        return replace(operation, notes=[*dict.fromkeys(notes)])

    def on_end(self, tx: Transaction, operation: VolumeOperation) -> None:
        """Start or call off the drains that wait for the move."""
        settle_drains(tx, operation)

    def describe_result(self, view: View, operation: VolumeOperation) -> str:
        """Name the new home."""
        verb = "is" if len(operation.volumes) == 1 else "are"
        node_name = get_node_name(view, operation.target_node_id)
        return f"{', '.join(operation.volumes)} {verb} now on {node_name}"


async def _seed_from_standby_copies(run: OperationRun) -> None:
    """Begin with the files that the target has already. A failure only lengthens the copy."""
    operation = run.operation
    for move_index, name in enumerate(operation.volumes):
        for copy, index in list_standby_copies(run.view(), name, operation.owner):
            if copy.node_id == operation.target_node_id and not copy.volumes[index].is_dump:
                step = SeedMove(
                    OperationID=copy.id,
                    VolumeCount=len(copy.volumes),
                    Index=index,
                    MoveID=run.id,
                    MoveIndex=move_index,
                )
                with suppress(StepFailed):
                    await run.step(copy.node_id, step, StepDone)


async def _flush(run: OperationRun) -> bool:
    """Run the flush commands; return whether all have worked. A failure only lengthens the stop."""
    has_worked = True
    for task, command in list_flush_commands(run.view(), run.operation):
        await run.report(f"flushing {task.slot_name}")
        step = FlushTask(OperationID=run.id, ContainerID=get_container_id(task), Command=command)
        try:
            await run.step(task.node_id, step, StepDone)
        except StepFailed as error:
            has_worked = False
            await run.add_note(f"{task.slot_name} was not flushed: {error.message}")
    return has_worked


async def _copy(run: OperationRun, *, is_final: bool) -> list[VolumeDefinition]:
    operation = run.operation
    source_id, target_id = operation.source_node_id, operation.target_node_id
    offer_step = OfferVolumes(
        OperationID=run.id, Volumes=operation.volumes, PeerNodeID=target_id, IsFinal=is_final
    )
    offer = await run.step(source_id, offer_step, VolumeOffer)
    # The source chooses neither the names nor the owners of the volumes that the target creates.
    labels = {volume.Name: volume.Labels for volume in offer.Volumes}
    owners = {v.name: v.owner for v in run.view().node_volumes.by(node=source_id)}
    definitions = [
        VolumeDefinition(
            Name=name, Owner=owners.get(name, operation.owner), Labels=labels.get(name, {})
        )
        for name in operation.volumes
    ]
    source = run.view().nodes.require(source_id)
    copy_step = CopyVolumes(
        OperationID=run.id,
        Offer=replace(offer, Volumes=definitions),
        PeerHost=get_peer_address(run.view(), source),
        PeerName=source.display_name,
        IsFinal=is_final,
    )
    await run.step(target_id, copy_step, CopyResult)
    return definitions


def _record_copy(operation: VolumeOperation, volumes: list[VolumeDefinition]) -> VolumeOperation:
    """Record the final pass. If the move fails from here on, the target retires its copies."""
    retirements = [Cleanup(node_id=operation.target_node_id, volume=v.Name) for v in volumes]
    return replace(operation, copied=volumes, cleanups=[*operation.cleanups, *retirements])
