"""`skep cluster verify`: check a backup by reading all of it, as a restore would."""

from __future__ import annotations

import argparse
import asyncio
from pathlib import Path
from typing import Any

from agent.backup_check import check_backup
from skep.api.errors import InvalidArgument
from skep.client.command import Command
from skep.client.commands.cluster.backup_key import add_key_file_flag, read_or_prompt_key
from skep.client.commands.cluster.repository import add_repository_flags, has_repository_file
from skep.client.exit_codes import ExitCode
from skep.client.output.terminal import print_lines


def verify_backup(file: Path, key: str) -> None:
    """Verify the backup in a child process. Errors: InvalidArgument with the reason."""
    try:
        summary = asyncio.run(check_backup(str(file), key, dict[str, Any]))
    except InvalidArgument as error:
        raise InvalidArgument(f"{file}: {error.message}") from error
    object_counts = ", ".join(
        f"{count} {name}" for name, count in summary.items() if name != "cluster"
    )
    print_lines([f"{file} can be restored: cluster {summary['cluster']}, {object_counts}."])


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, nargs="?", metavar="FILE", help="the backup to verify")
    add_key_file_flag(parser)
    add_repository_flags(parser)


def _run(args: argparse.Namespace) -> int:
    if has_repository_file(args):
        from agent.cli.verify_repository import verify_repository  # noqa: PLC0415 - it is large

        verify_repository(args)
    else:
        verify_backup(args.file, read_or_prompt_key(args.key_file))
    return ExitCode.OK


COMMAND = Command(
    description="Verify that a backup can be restored, by reading all of it. This needs Linux, "
    "but neither root nor a daemon.\n\n"
    "With --repository-file, read the state and each image from a restic repository. This needs "
    "restic, and room for the largest image in the directory for temporary files.",
    examples=(
        "skep cluster verify cluster.bak --key-file backup.key",
        "skep cluster verify --repository-file backups.env",
    ),
    add_arguments=_add_arguments,
    run=_run,
)
