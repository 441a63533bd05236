"""Make the staging volumes of a move equal to the source's volumes."""

from __future__ import annotations

import asyncio
from contextlib import ExitStack

from agent.data.copy.core.listing import (
    Totals,
    collect_settled_stamps,
    compute_totals,
    select_stale,
)
from agent.data.copy.listing_file import create_listing
from agent.data.copy.programs import list_files
from agent.data.copy.remote import RemoteVolume
from agent.data.copy.staging_files import StaleFiles, invalidate_copies
from agent.data.copy.volume_pass import VolumePass
from agent.data.env import DataEnv, StepProgress
from agent.data.safeguards.mounts import check_before_stop
from agent.data.safeguards.space import check_copy_space, stop_at_reserve
from agent.data.sandbox.process import VolumeMount, find_program
from agent.peers.client import PeerDialer
from engine.volumes.staging import create_staging, get_plain_volume
from skep.api.errors import Unsupported
from skep.api.types.data.volume_steps import CopyResult, CopyVolumes, build_staging_name
from skep.process import linux
from skep.process.tasks import finish_in_thread, run_concurrently


class CopyTarget:
    """Runs passes, and remembers which files each move or standby copy has."""

    def __init__(self, dialer: PeerDialer) -> None:
        self.dialer = dialer
        self._copied_stamps: dict[str, dict[str, set[int]]] = {}

    def get_stamps(self, operation_id: str) -> dict[str, set[int]]:
        """Return the stamps of an operation's up-to-date files by volume, for a pass to update."""
        return self._copied_stamps.setdefault(operation_id, {})

    def forget(self, operation_id: str) -> None:
        """Release the memory of an operation that has ended."""
        self._copied_stamps.pop(operation_id, None)

    async def copy(self, env: DataEnv, step: CopyVolumes, progress: StepProgress) -> CopyResult:
        """Run one pass over all volumes. Errors: Unavailable if a retry may succeed."""
        find_program("rsync")
        stamps = self.get_stamps(step.OperationID)
        name = build_staging_name(step.OperationID, step.FirstIndex)  # all volumes are on its disk
        with ExitStack() as files:
            passes = [
                await self._prepare(env, step, index, files, progress)
                for index in range(len(step.Offer.Volumes))
            ]
            if passes and not step.IsFinal:
                await check_copy_space(env, name, *await measure_missing(passes))
            work = []
            for volume in passes:
                entries = select_stale(volume.listing, stamps.get(volume.remote.name, set()))
                stale = await finish_in_thread(invalidate_copies, volume.staging.path, entries)
                progress.total_bytes += stale.size_bytes
                work.append((volume, stale))
            for volume, stale in work:
                if step.IsFinal:
                    await stop_at_reserve(env, name, _run_final(volume, stale))
                else:
                    copied = await stop_at_reserve(env, name, run_live_pass(volume, stale))
                    stamps[volume.remote.name] = copied
            is_unchanged = step.DetectsChanges and not any([await v.has_changed() for v in passes])
        total_bytes = sum(volume.totals.disk_bytes for volume in passes)
        return CopyResult(
            TotalBytes=total_bytes, CopiedBytes=progress.done_bytes, IsUnchanged=is_unchanged
        )

    async def _prepare(
        self, env: DataEnv, step: CopyVolumes, index: int, files: ExitStack, progress: StepProgress
    ) -> VolumePass:
        volume = step.Offer.Volumes[index]
        if not step.IsRenamed and env.volumes.store.find(volume.Name) is not None:
            get_plain_volume(env.volumes, volume.Name)  # or the install would fail, after the stop
            check_before_stop(env, volume.Name)
        name = await create_staging(
            env.volumes,
            step.OperationID,
            step.FirstIndex + index,
            volume.Owner,
            empty=False,
            is_background=step.IsRenamed,
        )
        remote = RemoteVolume(self.dialer, step, volume.Name)
        return await open_pass(env, remote, name, files, progress)


async def open_pass(
    env: DataEnv, remote: RemoteVolume, name: str, files: ExitStack, progress: StepProgress
) -> VolumePass:
    """List a peer's volume, and check that the staging volume `name` can take its owners."""
    staging = env.build_mount(name, is_writable=True)
    listing = files.enter_context(create_listing(staging.path.parent))
    settled_before_s = await remote.fetch_listing(listing)
    totals = await finish_in_thread(compute_totals, listing)
    _check_owners(remote.name, totals, staging)
    return VolumePass(remote, staging, listing, settled_before_s, totals, progress)


async def run_live_pass(volume: VolumePass, stale: StaleFiles) -> set[int]:
    """Copy while the tasks run; return the stamps of the files that are now up to date."""
    await volume.copy(stale)
    # Sync now, so that little is left to write while the service is down.
    await asyncio.to_thread(linux.syncfs, volume.staging.path)
    return await finish_in_thread(collect_settled_stamps, volume.listing, volume.settled_before_s)


async def _run_final(volume: VolumePass, stale: StaleFiles) -> None:
    await volume.copy(stale)
    await run_concurrently(asyncio.to_thread(linux.syncfs, volume.staging.path), volume.verify())


def _check_owners(name: str, totals: Totals, staging: VolumeMount) -> None:
    maps = staging.id_maps
    if maps and (totals.max_uid >= maps.users.count or totals.max_gid >= maps.groups.count):
        raise Unsupported(
            f"the volume {name} has owners up to {totals.max_uid}:{totals.max_gid}, which this "
            "node's userns-remap does not map: extend its ranges, or choose another node"
        )


async def measure_missing(passes: list[VolumePass]) -> tuple[int, int]:
    """Return the bytes and the inodes that the staging volumes still lack."""
    needed_bytes = needed_inodes = 0
    for volume in passes:
        with create_listing(volume.staging.path.parent) as present:
            await list_files(volume.staging, present.append, is_live=False)
            present_totals = await finish_in_thread(compute_totals, present)
        needed_bytes += volume.totals.disk_bytes - present_totals.disk_bytes
        needed_inodes += volume.totals.inode_count - present_totals.inode_count
    return needed_bytes, needed_inodes
