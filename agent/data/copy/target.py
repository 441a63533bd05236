"""Make the staging volumes of a move equal to the source's volumes."""

from __future__ import annotations

import asyncio
import os
import tempfile
from contextlib import ExitStack
from dataclasses import dataclass
from typing import IO, Final

from agent.data.copy.core.listing import (
    Totals,
    collect_settled_stamps,
    compute_totals,
    find_changed,
    find_unmatched,
    select_stale,
)
from agent.data.copy.listing_file import ListingFile, create_listing
from agent.data.copy.programs import list_files, receive_files
from agent.data.copy.remote import RemoteVolume
from agent.data.copy.staging_files import invalidate_copies
from agent.data.env import DataEnv, StepProgress
from agent.data.sandbox.process import VolumeMount, find_program
from agent.peers.client import PeerDialer
from engine.volumes.staging import create_staging, get_plain_volume
from skep.api.errors import Conflict, Internal, NoSpaceLeft, Unsupported
from skep.api.types.volume_steps import CopyResult, CopyVolumes
from skep.process import linux
from skep.process.tasks import finish_in_thread, run_concurrently

# A copy must not fill the disk to the point where the node's other tasks fail.
_RESERVE_BYTES: Final = 64 << 20


@dataclass(frozen=True, slots=True)
class _VolumePass:
    """One volume in one pass. `listing` is the source's, from the start of the pass."""

    remote: RemoteVolume
    staging: VolumeMount
    listing: ListingFile
    settled_before_s: int
    totals: Totals
    sparse_paths: IO[bytes]


class CopyTarget:
    """Runs passes, and remembers which files each operation has copied."""

    def __init__(self, dialer: PeerDialer) -> None:
        self._dialer = dialer
        self._copied_stamps: dict[str, dict[str, set[int]]] = {}

    def forget(self, operation_id: str) -> None:
        """Release the memory of an operation that has ended."""
        self._copied_stamps.pop(operation_id, None)

    async def copy(self, env: DataEnv, step: CopyVolumes, progress: StepProgress) -> CopyResult:
        """Run one pass over all volumes. Errors: Unavailable if a retry may succeed."""
        find_program("rsync")
        copied = self._copied_stamps.setdefault(step.OperationID, {})
        with ExitStack() as files:
            passes = [
                await self._prepare(env, step, index, files)
                for index in range(len(step.Offer.Volumes))
            ]
            if not step.IsFinal:
                await _check_space(passes)
            for volume in passes:
                stale = select_stale(volume.listing, copied.get(volume.remote.name, set()))
                progress.total_bytes += await finish_in_thread(
                    invalidate_copies, volume.staging.path, stale, volume.sparse_paths
                )
            for volume in passes:
                await _run_rsync(volume, progress, is_live=not step.IsFinal)
                # A live pass syncs too, so that little is left to write while the service is down.
                sync = asyncio.to_thread(linux.syncfs, volume.staging.path)
                if step.IsFinal:
                    await run_concurrently(sync, _verify(volume))
                else:
                    await sync
                    copied[volume.remote.name] = await finish_in_thread(
                        collect_settled_stamps, volume.listing, volume.settled_before_s
                    )
        total_bytes = sum(volume.totals.disk_bytes for volume in passes)
        return CopyResult(TotalBytes=total_bytes, CopiedBytes=progress.done_bytes)

    async def _prepare(
        self, env: DataEnv, step: CopyVolumes, index: int, files: ExitStack
    ) -> _VolumePass:
        volume = step.Offer.Volumes[index]
        if env.volumes.store.find(volume.Name) is not None:
            get_plain_volume(env.volumes, volume.Name)  # or the install would fail, after the stop
        name = await create_staging(env.volumes, step.OperationID, index, volume.Owner, empty=False)
        staging = env.build_mount(name, is_writable=True)
        remote = RemoteVolume(self._dialer, step, volume.Name)
        listing = files.enter_context(create_listing(staging.path.parent))
        settled_before_s = await remote.fetch_listing(listing)
        totals = await finish_in_thread(compute_totals, listing)
        _check_owners(volume.Name, totals, staging)
        sparse_paths = files.enter_context(tempfile.TemporaryFile(dir=staging.path.parent))  # noqa: SIM115 - the stack closes it
        return _VolumePass(remote, staging, listing, settled_before_s, totals, sparse_paths)


def _check_owners(name: str, totals: Totals, staging: VolumeMount) -> None:
    maps = staging.id_maps
    if maps and (totals.max_uid >= maps.users.count or totals.max_gid >= maps.groups.count):
        raise Unsupported(
            f"the volume {name} has owners up to {totals.max_uid}:{totals.max_gid}, which this "
            "node's userns-remap does not map: extend its ranges, or choose another node"
        )


async def _check_space(passes: list[_VolumePass]) -> None:
    needed_bytes = _RESERVE_BYTES
    for volume in passes:
        with create_listing(volume.staging.path.parent) as present:
            await list_files(volume.staging, present.append, is_live=False)
            present_totals = await finish_in_thread(compute_totals, present)
        needed_bytes += volume.totals.disk_bytes - present_totals.disk_bytes
    for volume in passes[:1]:
        space = await asyncio.to_thread(os.statvfs, volume.staging.path)
        if (free_bytes := space.f_bavail * space.f_frsize) < needed_bytes:
            raise NoSpaceLeft(
                f"the copy needs {needed_bytes >> 20} MiB more, and {free_bytes >> 20} MiB are "
                "free: free some space on this node, or choose another node"
            )


async def _run_rsync(volume: _VolumePass, progress: StepProgress, *, is_live: bool) -> None:
    def count_bytes(size_bytes: int) -> None:
        progress.done_bytes += size_bytes
        progress.total_bytes = max(progress.total_bytes, progress.done_bytes)

    if volume.sparse_paths.tell():
        os.lseek(volume.sparse_paths.fileno(), 0, os.SEEK_SET)
        async with volume.remote.connect_rsync(count_bytes) as relay:
            await receive_files(
                volume.staging, relay, volume.sparse_paths.fileno(), is_live=is_live
            )
    async with volume.remote.connect_rsync(count_bytes) as relay:
        await receive_files(volume.staging, relay, None, is_live=is_live)


async def _verify(volume: _VolumePass) -> None:
    """Compare both volumes' listings. rsync has verified the checksum of each file that it sent."""
    directory, name = volume.staging.path.parent, volume.remote.name
    with create_listing(directory) as source, create_listing(directory) as copy:
        await run_concurrently(
            volume.remote.fetch_listing(source),
            list_files(volume.staging, copy.append, is_live=False),
        )
        if (path := await finish_in_thread(find_changed, volume.listing, source)) is not None:
            raise Conflict(
                f"{_quote(path)} in the volume {name} has changed after its tasks stopped: stop "
                f"the program on {volume.remote.step.PeerName} that writes to it, and try again"
            )
        for entries, others in ((source, copy), (copy, source)):
            if (path := await finish_in_thread(find_unmatched, entries, others)) is not None:
                raise Internal(
                    f"the copy of {_quote(path)} in the volume {name} has another type, size, "
                    "owner, mode or time: check that this node's file system supports them"
                )


def _quote(path: bytes) -> str:
    return repr("/" + path.decode(errors="replace"))
