"""`skep cluster verify --repository-file`: read a backup's state and images, as a restore would."""

from __future__ import annotations

import argparse
import asyncio
import tempfile
import time
from pathlib import Path

from agent.data.cluster.core.choice import describe_time
from agent.data.cluster.image_archive import ImageArchive
from agent.data.cluster.reader import open_backup
from skep.api.errors import Unavailable
from skep.api.types.data.cluster_backups import BackupChoice, BackupImage
from skep.client.commands.cluster.repository import print_event, read_choice, read_repository_file
from skep.client.output.terminal import print_lines


def verify_repository(args: argparse.Namespace) -> None:
    """Verify the backup that the flags choose. Errors: SkepError with the reason."""
    secret = read_repository_file(args.repository_file)
    try:
        with tempfile.TemporaryDirectory(prefix="skep-verify-") as work_dir:
            print_lines([asyncio.run(_verify(secret, read_choice(args), Path(work_dir)))])
    except OSError as error:
        raise Unavailable(f"cannot verify the backup: {error}") from error


async def _verify(secret: bytes, choice: BackupChoice, work_dir: Path) -> str:
    async def discard(_image: BackupImage, _archive: ImageArchive) -> None:
        pass

    async with open_backup(secret, choice, work_dir, print_event, time.time_ns()) as backup:
        counts = backup.summary.Counts | {"images": await backup.read_images(discard)}
    contents = ", ".join(f"{count} {name}" for name, count in counts.items())
    return (
        f"The backup of {describe_time(backup.snapshot)} can be restored: "
        f"cluster {backup.summary.ClusterID}, {contents}."
    )
