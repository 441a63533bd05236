"""Read a backup of the cluster from a repository, and verify it. This needs no daemon."""

from __future__ import annotations

import os
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import IO, Final, TypeVar

from agent.backup_check import check_backup
from agent.data.cluster.core.choice import choose_backup, describe_time, list_date_warnings
from agent.data.cluster.core.snapshots import FILTER, IMAGE_FILE, STATE_FILE, read_snapshots
from agent.data.cluster.image_archive import ImageArchive
from agent.data.restic.client import Restic
from agent.data.sandbox.process import VOLUME_PATH
from skep.api.backup_repository import CLUSTER_KEY_VARIABLE, hash_repository, parse_repository
from skep.api.errors import InvalidArgument, NoSpaceLeft, NotFound, SkepError, Unavailable
from skep.api.types.data.cluster_backups import (
    BackupChoice,
    BackupImage,
    ClusterSnapshot,
    RestoreEvent,
    StateSummary,
)
from skep.process.tasks import finish_in_thread

T = TypeVar("T")
Report = Callable[[RestoreEvent], None]
UseImage = Callable[[BackupImage, ImageArchive], Awaitable[None]]

_RETRIES: Final = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterBackup:
    """A backup whose state has been verified. Other processes can read the state at `path`."""

    snapshot: ClusterSnapshot
    summary: StateSummary
    path: str
    key: str
    restic: Restic
    work_dir: Path
    allows_missing_images: bool
    report: Report

    def __repr__(self) -> str:
        return f"ClusterBackup({self.snapshot.ID})"

    async def read_images(self, use: UseImage) -> int:
        """Fetch and verify each image, and pass it to `use`; return the number of good ones."""
        groups, count = dict[str, list[BackupImage]](), 0
        for image in sorted(self.summary.Images, key=lambda image: image.Name):
            groups.setdefault(image.Key, []).append(image)
        for number, (image, *aliases) in enumerate(groups.values(), 1):
            self.report(RestoreEvent(Message=f"Image {number} of {len(groups)}: {image.Name}"))
            try:
                await _retry(partial(self._read_image, image, aliases, use), self.report)
                count += 1
            except (Unavailable, NoSpaceLeft):
                raise
            except SkepError as error:
                problem = f"cannot read the image {image.Name}: {error.message}"
                was_given_up = self.snapshot.IsComplete and image.Key not in self.snapshot.Images
                if not (self.allows_missing_images or was_given_up):
                    advice = "use --allow-missing-images to go on without it"
                    raise InvalidArgument(f"{problem}; {advice}") from error
                self.report(RestoreEvent(Warning=problem))
        return count

    async def _read_image(
        self, image: BackupImage, aliases: list[BackupImage], use: UseImage
    ) -> None:
        if (snapshot_id := self.snapshot.Images.get(image.Key)) is None:
            raise NotFound("no node had it at the time of the backup")
        async with _fetch(self.restic, snapshot_id, IMAGE_FILE, self.work_dir) as file:
            archive = await finish_in_thread(ImageArchive, image.Grant.Digest, file)
            for named in (image, *aliases):
                await use(named, archive)


@asynccontextmanager
async def open_backup(
    secret: bytes, choice: BackupChoice, work_dir: Path, report: Report, now_ns: int
) -> AsyncIterator[ClusterBackup]:
    """Fetch and verify the state of a backup. `work_dir` gets restic's cache, and unnamed files.

    Errors:  InvalidArgument, NotFound, Unavailable, OSError.
    """
    access, key = parse_repository(secret)
    if not key:
        raise InvalidArgument(f"the repository's file does not set {CLUSTER_KEY_VARIABLE}")
    restic = Restic(access, work_dir)
    await _retry(restic.open, report)
    entries, skipped = await _retry(partial(restic.list_readable, FILTER), report)
    snapshot, warnings = choose_backup(read_snapshots(entries), choice, skipped)
    warnings += [] if choice.AtNs else list_date_warnings(snapshot, now_ns)
    report(RestoreEvent(Message=f"Reading the backup of {describe_time(snapshot)}"))
    name = f"{VOLUME_PATH.lstrip('/')}/{STATE_FILE}"
    async with _fetch(restic, snapshot.ID, name, work_dir) as file:
        path = f"/proc/{os.readlink('/proc/self')}/fd/{file.fileno()}"
        summary = await _summarize(path, key)
        warnings += [
            f"the cluster's secret {name} has another address or other credentials than this "
            f"file: if the file is right, use `skep secret rotate {name} FILE` before you recover"
            for name, digest in summary.Repositories.items()
            if digest != hash_repository(access)
        ]
        for warning in (*warnings, *summary.Warnings):
            report(RestoreEvent(Warning=warning))
        yield ClusterBackup(
            snapshot=snapshot,
            summary=summary,
            path=path,
            key=key,
            restic=restic,
            work_dir=work_dir,
            allows_missing_images=choice.AllowMissingImages,
            report=report,
        )


async def _retry(work: Callable[[], Awaitable[T]], report: Report) -> T:
    """Repeat a read that has lost the repository, since a failure discards all earlier images."""
    for _ in range(_RETRIES):
        try:
            return await work()
        except Unavailable as error:
            report(RestoreEvent(Warning=f"{error.message}; trying again"))
    return await work()


@asynccontextmanager
async def _fetch(
    restic: Restic, snapshot_id: str, name: str, work_dir: Path
) -> AsyncIterator[IO[bytes]]:
    """Yield a snapshot's file. It has no name on the disk, so even a crash leaves nothing."""
    with tempfile.TemporaryFile(dir=work_dir) as file:

        async def write(chunk: bytes) -> None:
            await finish_in_thread(file.write, chunk)

        await restic.read_stream(snapshot_id, name, write)
        await finish_in_thread(file.seek, 0)
        yield file


async def _summarize(path: str, key: str) -> StateSummary:
    try:
        return await check_backup(path, key, StateSummary, "--summary")
    except InvalidArgument as error:
        if "key" not in error.message:
            raise
        raise InvalidArgument(f"{error.message} ({CLUSTER_KEY_VARIABLE})") from error
