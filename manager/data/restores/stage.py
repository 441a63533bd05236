"""Fill the staging volumes of a restore: fetch its snapshots, and load its dumps."""

from __future__ import annotations

from functools import partial

from manager.data.operations.driver import OperationRun
from manager.data.repositories.open import wait_for_turn
from manager.data.restores.core.progress import (
    check_source,
    get_restore,
    update_volume,
)
from manager.data.restores.core.snapshots import SHORT_ID_LENGTH
from manager.data.restores.load import AdaptTask, load_dump
from manager.state.objects.owners import get_owner
from skep.api.types.data.volume_steps import (
    CreateStaging,
    FetchSnapshot,
    StepDone,
    build_staging_name,
)


async def stage_volumes(run: OperationRun, adapt: AdaptTask = lambda task, _: task) -> None:
    """Fill the staging volumes that an earlier leader has not filled.

    The nth volume is prepared in the nth staging volume. Those of the dumps follow.
    """
    for index, volume in enumerate(get_restore(run.operation).volumes):
        check_source(run.view(), run.operation)
        if (volume.snapshot or volume.load or volume.is_empty) and not volume.is_staged:
            await _stage(run, index, adapt)
            await run.update(partial(update_volume, index=index, is_staged=True))


async def _stage(run: OperationRun, index: int, adapt: AdaptTask) -> None:
    volumes = get_restore(run.operation).volumes
    volume, dump_index = volumes[index], len(volumes) + index
    if volume.is_empty:
        step = CreateStaging(OperationID=run.id, Index=index, Owner=volume.owner)
        await run.step(volume.node_id, step, StepDone)
        return
    if volume.load is None:
        await _fetch(run, index, index, volume.owner)
        return
    # The task may mount only the volumes of its own scope.
    owner = get_owner(run.view().services.get(volume.load.service_id))
    if volume.snapshot and not volume.load.task_id:
        await _fetch(run, index, dump_index, owner)
    dump_volume = volume.standby.name if volume.standby else build_staging_name(run.id, dump_index)
    await load_dump(run, index, dump_volume, owner, adapt)


async def _fetch(run: OperationRun, index: int, staging_index: int, owner: str) -> None:
    volume = get_restore(run.operation).volumes[index]
    assert volume.snapshot is not None
    repository = await wait_for_turn(run, volume.repository)
    await run.report(f"fetching the snapshot {volume.snapshot.ID[:SHORT_ID_LENGTH]}")
    step = FetchSnapshot(
        OperationID=run.id,
        Index=staging_index,
        Owner=owner,
        Repository=repository.access,
        Snapshot=volume.snapshot,
        IsBackground=run.operation.trial is not None,
    )
    for warning in (await run.step(run.operation.target_node_id, step, StepDone)).Warnings:
        await run.add_note(f"{volume.name}: {warning}")
