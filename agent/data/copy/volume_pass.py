"""One volume in one pass: run rsync for its stale files, and verify the result."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from agent.data.copy.core.listing import Totals, find_changed, find_unmatched
from agent.data.copy.core.rsync import RsyncRun
from agent.data.copy.core.tuning import choose_block_bytes, split_evenly
from agent.data.copy.listing_file import ListingFile, create_listing
from agent.data.copy.programs import list_files, receive_files
from agent.data.copy.remote import RemoteVolume
from agent.data.copy.staging_files import StaleFiles
from agent.data.env import StepProgress
from agent.data.sandbox.process import VolumeMount
from skep.api.errors import Conflict, Internal
from skep.process.tasks import finish_in_thread, run_concurrently

_MAX_PARALLEL_RUNS: Final = 4


@dataclass(frozen=True, slots=True)
class VolumePass:
    """A volume and its staging volume. `listing` is the source's, from the start of the pass."""

    remote: RemoteVolume
    staging: VolumeMount
    listing: ListingFile
    settled_before_s: int
    totals: Totals
    progress: StepProgress

    async def copy(self, stale: StaleFiles) -> None:
        """Copy the files that need runs of their own, and then all that still differs."""
        run = RsyncRun(choose_block_bytes(self.totals.max_file_bytes))
        if stale.sparse_paths:
            await self._run(run._replace(is_sparse=True), stale.sparse_paths)
        # In a live pass these files would change again, and the last run would repeat the work.
        if self.remote.step.IsFinal and len(stale.large) > 1:
            groups = split_evenly(stale.large, _MAX_PARALLEL_RUNS)
            await run_concurrently(*(self._run(run, [e.path for e in group]) for group in groups))
        await self._run(run)

    async def has_changed(self) -> bool:
        """Return whether the source has changed since the start of the pass."""
        with create_listing(self.staging.path.parent) as source:
            await self.remote.fetch_listing(source)
            return await finish_in_thread(find_changed, self.listing, source) is not None

    async def verify(self) -> None:
        """Compare both volumes' listings. rsync has verified the checksum of each file it sent."""
        directory, name = self.staging.path.parent, self.remote.name
        with create_listing(directory) as source, create_listing(directory) as copy:
            await run_concurrently(
                self.remote.fetch_listing(source),
                list_files(self.staging, copy.append, is_live=False),
            )
            if (path := await finish_in_thread(find_changed, self.listing, source)) is not None:
                raise Conflict(
                    f"{_quote(path)} in the volume {name} has changed after its tasks stopped: "
                    f"stop the program on {self.remote.step.PeerName} that writes to it"
                )
            for entries, others in ((source, copy), (copy, source)):
                if (path := await finish_in_thread(find_unmatched, entries, others)) is not None:
                    raise Internal(
                        f"the copy of {_quote(path)} in the volume {name} has another type, size, "
                        "owner, mode or time: check that this node's file system supports them"
                    )

    async def _run(self, run: RsyncRun, paths: Sequence[bytes] = ()) -> None:
        with tempfile.TemporaryFile(dir=self.staging.path.parent) as file:
            await finish_in_thread(file.writelines, (b"./%s\0" % path for path in paths))
            await finish_in_thread(file.flush)
            os.lseek(file.fileno(), 0, os.SEEK_SET)
            async with self.remote.connect_rsync(self._count_bytes) as relay:
                await receive_files(
                    self.staging,
                    relay,
                    run._replace(has_paths=bool(paths)),
                    file.fileno(),
                    is_live=not self.remote.step.IsFinal,
                )

    def _count_bytes(self, size_bytes: int) -> None:
        self.progress.done_bytes += size_bytes
        self.progress.total_bytes = max(self.progress.total_bytes, self.progress.done_bytes)


def _quote(path: bytes) -> str:
    return repr("/" + path.decode(errors="replace"))
