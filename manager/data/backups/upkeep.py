"""The steps of prunes, which delete expired snapshots, and of checks, which read data back."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from manager.data.backups.core.records import forget_backups
from manager.data.backups.core.retention import is_in_future
from manager.data.backups.core.upkeep import choose_check_part, list_expired_ids, record_upkeep
from manager.data.operations.driver import Driver, OperationRun
from manager.data.repositories.core.access import Repository
from manager.data.repositories.core.nodes import choose_repository_node
from manager.data.repositories.core.records import get_writer_id
from manager.data.repositories.open import open_repository, wait_for_turn
from manager.state.core.transaction import Transaction
from manager.state.objects.volume_operation import VolumeOperation
from skep.api.types.data.volume_steps import (
    CheckRepository,
    ForgetSnapshots,
    ListSnapshots,
    Snapshot,
    StepDone,
)

Forget = Callable[[OperationRun, Repository, str], Awaitable[None]]

_MAX_IDS_PER_STEP: Final = 500


class _UpkeepDriver(Driver):
    def on_end(self, tx: Transaction, operation: VolumeOperation) -> None:
        """Record the result."""
        record_upkeep(tx, operation)


class PruneDriver(_UpkeepDriver):
    """Deletes a repository's expired snapshots, and the data that only they have used.

    forget_others:  forgets the expired snapshots that are not of volumes, on the given node.
    """

    def __init__(self, forget_others: Forget | None = None) -> None:
        self._forget_others = forget_others

    async def prepare(self, run: OperationRun) -> None:
        """List the snapshots, and delete those that no retention keeps."""
        repository, node_id = await _open(run)
        if self._forget_others is not None:
            await self._forget_others(run, repository, node_id)
        name, access = repository.secret, repository.access
        snapshots = await run.step(node_id, ListSnapshots(Repository=access), list[Snapshot])
        past = [one for one in snapshots if not is_in_future(one, run.store.now_ns())]
        if ids := run.operation.forgotten_ids:
            # No record may promise a snapshot that is gone, so the records go first.
            await run.store.update(partial(forget_backups, snapshot_ids={*ids}))
            await run.report(f"deleting the selected snapshots of {name}")
        else:
            ids = list_expired_ids(run.view(), name, past)
            await run.report(f"deleting the expired snapshots of {name}")
        known = (record.last_good for record in run.view().volume_backups)
        known_ids = {good.snapshot_id for good in known if good and good.repository_id == access.ID}
        for start in range(0, max(len(ids), 1), _MAX_IDS_PER_STEP):
            end = start + _MAX_IDS_PER_STEP
            step = ForgetSnapshots(
                Repository=access,
                IDs=ids[start:end],
                Prune=end >= len(ids),
                KnownIDs=sorted(known_ids - set(ids)),
                WriterID=get_writer_id(run.view()),
            )
            await run.step(node_id, step, StepDone)
        await run.report(f"{name}: deleted {len(ids)} of {len(snapshots)} snapshots")


class CheckDriver(_UpkeepDriver):
    """Checks a repository's structure, and reads all of its data, or the next part."""

    async def prepare(self, run: OperationRun) -> None:
        """Run the check."""
        repository, node_id = await _open(run)
        assert repository.record is not None
        reads_all_data = run.operation.reads_all_data
        part, parts = choose_check_part(repository.record, reads_all_data=reads_all_data)
        data = "all of its data" if reads_all_data else f"part {part} of {parts} of its data"
        await run.report(f"checking {repository.secret}, and reading {data}")
        step = CheckRepository(Repository=repository.access, Part=part, Parts=parts)
        await run.step(node_id, step, StepDone)
        await run.report(f"{repository.secret} has no errors; the check has read {data}")


async def _open(run: OperationRun) -> tuple[Repository, str]:
    repository = await wait_for_turn(run, run.operation.repository)
    node_id = choose_repository_node(run.view(), repository).id
    return await open_repository(run, repository, node_id), node_id
