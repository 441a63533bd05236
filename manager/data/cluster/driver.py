"""The steps of a cluster's backup: the images that the repository lacks, and then the state."""

from __future__ import annotations

import asyncio
from hashlib import sha256
from typing import Final

from msgspec.structs import replace

from manager.data.backups.core.records import record_failure, record_success
from manager.data.cluster.core.changes import compute_state_digest
from manager.data.cluster.core.images import ImageNeeds
from manager.data.cluster.core.retention import find_last_order, map_reusable_images, select_own
from manager.data.cluster.core.start import check_repository, find_record
from manager.data.cluster.core.summary import split_platforms
from manager.data.operations.driver import Driver, OperationRun
from manager.data.operations.steps import StepFailed
from manager.data.repositories.core.access import Repository, get_swarm_repository_name
from manager.data.repositories.core.nodes import choose_repository_node
from manager.data.repositories.core.records import get_writer_id
from manager.data.repositories.open import open_repository, wait_for_turn, warn_of_failed_check
from manager.images.tracker import ImageTracker
from manager.state.backup_codec import BackupCodec, BackupHeader
from manager.state.core.transaction import Transaction
from manager.state.objects.backup import CLUSTER_STATE, GoodBackup
from manager.state.objects.image import LocalImage
from manager.state.objects.volume_operation import Cleanup, VolumeOperation
from manager.state.queries.local_images import explain_absence
from manager.state.refs import get_cluster
from skep.api.errors import Conflict, SkepError, Unavailable
from skep.api.types.data.cluster_backups import BackupImage, ClusterSnapshot, SnapshotOrigin
from skep.api.types.data.volume_operations import VolumeOperationPhase
from skep.api.types.data.volume_steps import (
    BackUpImage,
    BackUpState,
    ListClusterSnapshots,
    StageState,
    StepDone,
)
from skep.process.times import to_api_time

_STAGE_BYTES: Final = 1 << 20
_MAX_LISTED_PROBLEMS: Final = 5


class ClusterBackupDriver(Driver):
    """Writes the cluster's state and its local images to an operation's repository."""

    def __init__(self, codec: BackupCodec, images: ImageTracker) -> None:
        self._codec = codec
        self._images = images
        # The images that an operation has written, so that a retry need not send them again.
        self._written: dict[str, dict[str, str]] = {}

    async def prepare(self, run: OperationRun) -> None:
        """Write the backup. Errors: Conflict if it lacks an image; its state is saved anyway."""
        repository = await wait_for_turn(run, run.operation.repository)
        check_repository(run.view(), repository)
        node_id = choose_repository_node(run.view(), repository).id
        repository = await open_repository(run, repository, node_id, may_create=True)
        await warn_of_failed_check(run, repository)
        # An image whose snapshot is unreadable is written again.
        step = ListClusterSnapshots(Repository=repository.access, MayBePartial=True)
        snapshots = await run.step(node_id, step, list[ClusterSnapshot])
        image_ids = self._written.setdefault(f"{run.id} {repository.access.ID}", {})
        image_ids |= map_reusable_images(select_own(snapshots, get_writer_id(run.view())))
        await self._images.wait_for_reports()
        last_order = find_last_order(snapshots, get_cluster(run.view().clusters).id)
        backup = _Backup(run, repository, node_id, image_ids, last_order)
        await backup.write(self._codec, self._images)

    def on_end(self, tx: Transaction, operation: VolumeOperation) -> None:
        """Record a failure."""
        self._written = {k: v for k, v in self._written.items() if not k.startswith(operation.id)}
        if operation.phase is VolumeOperationPhase.FAILED and _is_recorded(tx, operation):
            record_failure(
                tx, CLUSTER_STATE, "", operation.message, is_cancelled=operation.is_cancelled
            )


class _Backup:
    """One attempt, with the state as it is when the attempt is created."""

    def __init__(
        self,
        run: OperationRun,
        repository: Repository,
        node_id: str,
        image_ids: dict[str, str],
        last_order: int,
    ) -> None:
        self._run = run
        self._repository = repository
        self._node_id = node_id
        self._image_ids = image_ids
        # No await may come between these two: the list of images must be that of the state.
        self._view, self._chunks = run.view(), run.store.snapshot()
        self._time_ns = run.store.now_ns()
        self._sequence = max(self._time_ns, last_order + 1)
        self._origin = SnapshotOrigin(
            ClusterID=get_cluster(self._view.clusters).id,
            WriterID=get_writer_id(self._view),
            Time=to_api_time(self._time_ns),
        )

    async def write(self, codec: BackupCodec, tracker: ImageTracker) -> None:
        needs, digest = ImageNeeds(self._view, tracker.inventory), compute_state_digest(self._view)
        if not needs.is_settled:
            raise Unavailable("the cluster has not recorded a new local image yet")
        local_images = [*self._view.local_images]
        state = await self._seal(codec)
        problems = [*needs.unpinned]
        for name, is_current in needs.stranded.items():
            problem = f"{name} (no node has it in the service's present scope"
            if is_current:
                problems.append(f"{problem}: build and deploy it again)")
            else:
                await self._run.add_note(f"a rollback's image is not in the backup: {problem})")
        for image in local_images:
            problems += await self._write_image(image, needs)
        keys = {part.Key for image in local_images for part in split_platforms(image)}
        images = {key: id_ for key, id_ in self._image_ids.items() if key in keys}
        snapshot_id = await self._write_state(state, images, is_complete=not problems)
        if problems:
            raise Conflict(_describe_missing(snapshot_id, problems))
        result = GoodBackup(
            time_ns=self._time_ns,
            snapshot_id=snapshot_id,
            repository=self._repository.secret,
            repository_id=self._repository.access.ID,
            size_bytes=len(state),
            state_digest=digest,
        )
        await self._run.update(lambda tx, operation: _record(tx, operation, result, len(images)))

    async def _seal(self, codec: BackupCodec) -> bytes:
        origin = self._origin
        header = BackupHeader(origin.ClusterID, self._view.version, origin.Time)
        _, sealed = codec.seal(header, filter(None, self._chunks), self._repository.cluster_key)
        return await asyncio.to_thread(b"".join, sealed)

    async def _write_image(self, image: LocalImage, needs: ImageNeeds) -> list[str]:
        """Write the platforms that the repository lacks; return the problems."""
        parts, problems = split_platforms(image), []
        absence = explain_absence(self._view, image) or "no node that is up has it"
        for part in (part for part in parts if part.Key not in self._image_ids):
            node_ids = needs.list_holder_ids(image, part.Platform)
            if problem := await self._write_part(part, node_ids) if node_ids else absence:
                problems.append(f"{part.Name} ({problem})")
        problems = problems if parts else [f"{image.display_name} ({absence})"]
        if problems and needs.is_given_up(image):
            await self._run.add_note(f"a rollback's image is not in the backup: {problems[0]}")
            return []
        return problems

    async def _write_part(self, image: BackupImage, node_ids: list[str]) -> str:
        """Try the nodes in turn, and return the problem if none can. Errors: Unavailable."""
        run, errors = self._run, list[SkepError]()
        await run.report(f"backing up the image {image.Name}")
        step = BackUpImage(
            OperationID=run.id, Repository=self._repository.access, Origin=self._origin, Image=image
        )
        # The node that has opened the repository is known to reach it, and has its credentials.
        for node_id in sorted(node_ids, key=lambda node_id: node_id != self._node_id)[:3]:
            try:
                self._image_ids[image.Key] = await run.step(node_id, step, str)
            except (StepFailed, Unavailable) as error:
                errors.append(error)
            else:
                return ""
        if all(isinstance(error, Unavailable) for error in errors):
            raise Unavailable(f"cannot back up the image {image.Name}: {errors[0].message}")
        return errors[0].message

    async def _write_state(self, state: bytes, images: dict[str, str], *, is_complete: bool) -> str:
        run, cleanup = self._run, Cleanup(node_id=self._node_id)

        def add_cleanup(_: Transaction, operation: VolumeOperation) -> VolumeOperation:
            cleanups = [*dict.fromkeys([*operation.cleanups, cleanup])]
            return replace(operation, cleanups=cleanups, message="backing up the state")

        await run.update(add_cleanup)
        for offset in range(0, len(state), _STAGE_BYTES):
            data = state[offset : offset + _STAGE_BYTES]
            stage = StageState(OperationID=run.id, Offset=offset, Data=data)
            await run.step(self._node_id, stage, StepDone)
        step = BackUpState(
            OperationID=run.id,
            Repository=self._repository.access,
            Origin=self._origin,
            SHA256=(await asyncio.to_thread(sha256, state)).hexdigest(),
            Images=images,
            IsComplete=is_complete,
            Sequence=self._sequence,
        )
        return await run.step(self._node_id, step, str)


def _record(
    tx: Transaction, operation: VolumeOperation, result: GoodBackup, image_count: int
) -> VolumeOperation:
    if _is_recorded(tx, operation):
        record_success(tx, CLUSTER_STATE, "", result)
    images = f"{image_count} local image{'' if image_count == 1 else 's'}"
    message = (
        f"the cluster is in snapshot {result.snapshot_id} of {result.repository}, with {images}"
    )
    return replace(operation, message=message)


def _is_recorded(tx: Transaction, operation: VolumeOperation) -> bool:
    """Return whether a backup counts. One to another repository does not meet the schedule."""
    record = find_record(tx)
    return not (record and record.schedule) or operation.repository == get_swarm_repository_name(tx)


def _describe_missing(snapshot_id: str, problems: list[str]) -> str:
    listed, others = problems[:_MAX_LISTED_PROBLEMS], len(problems) - _MAX_LISTED_PROBLEMS
    return (
        f"the state is in snapshot {snapshot_id}, but the backup lacks "
        f"{'an image' if len(problems) == 1 else f'{len(problems)} images'}: {'; '.join(listed)}"
        + (f"; and {others} more" if others > 0 else "")
    )
