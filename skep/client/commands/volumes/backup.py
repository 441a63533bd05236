"""`skep volume backup`, `trial` and `check`."""

from __future__ import annotations

import argparse

from skep.api.errors import InvalidArgument
from skep.api.types.data.backups import (
    BackupRequest,
    CheckRequest,
    ResetRequest,
    ResetResponse,
    TrialRequest,
)
from skep.api.types.data.volume_operations import VolumeOperationStatus
from skep.client.command import Command
from skep.client.commands.project.hints import with_volume_hint
from skep.client.commands.volumes.operations import add_follow_flags, follow_operations
from skep.client.connection.api_client import connect
from skep.client.exit_codes import ExitCode
from skep.client.output.terminal import print_lines


def _add_backup_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("volumes", metavar="VOLUME", nargs="+", help="a name from `skep volume ls`")
    parser.add_argument(
        "--accept-size",
        action="store_true",
        help="confirm that the data has shrunk on purpose, so that the larger snapshots may expire",
    )
    add_follow_flags(parser)


def _back_up(args: argparse.Namespace) -> ExitCode:
    api, request = connect(args), BackupRequest(Volumes=args.volumes, AcceptSize=args.accept_size)
    backups = api.post("/cluster/volume-backups", list[VolumeOperationStatus], body=request)
    return follow_operations(args, api, backups)


def _add_trial_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("volume", metavar="VOLUME", help="a name from `skep volume ls`")
    add_follow_flags(parser)


def _try_backup(args: argparse.Namespace) -> ExitCode:
    api, request = connect(args), TrialRequest(Volume=args.volume)
    trial = api.post("/cluster/volume-trials", VolumeOperationStatus, body=request)
    return follow_operations(args, api, [trial])


def _add_check_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "repository",
        metavar="SECRET",
        nargs="?",
        default="",
        help="the secret of one repository (default: all that are in use)",
    )
    parser.add_argument("--all-data", action="store_true", help="read all data, not a quarter")
    parser.add_argument("--prune", action="store_true", help="first delete the expired snapshots")
    parser.add_argument(
        "--reset",
        action="store_true",
        help="do not check, but forget a repository that you have emptied or replaced",
    )
    add_follow_flags(parser)


def _check(args: argparse.Namespace) -> ExitCode:
    if args.reset:
        return _reset(args)
    api = connect(args)
    request = CheckRequest(Repository=args.repository, ReadAllData=args.all_data, Prune=args.prune)
    checks = api.post("/cluster/repositories/check", list[VolumeOperationStatus], body=request)
    return follow_operations(args, api, checks)


def _reset(args: argparse.Namespace) -> ExitCode:
    if not args.repository or args.all_data or args.prune:
        raise InvalidArgument(
            "--reset takes the name of a secret, and neither --all-data nor --prune"
        )
    request = ResetRequest(Repository=args.repository)
    volumes = connect(args).post("/cluster/repositories/reset", ResetResponse, body=request).Volumes
    if not args.quiet:
        print_lines(
            [f"the next backup opens {args.repository} anew, and creates it if it is missing"]
        )
        print_lines(
            f"{name} has no backup now: run `skep volume backup {name}`" for name in volumes
        )
    return ExitCode.OK


BACKUP = Command(
    description="Back up volumes now, also those without a schedule. The labels `skep.backup.*` "
    "choose the repository, and a dump command, hooks or a short stop. Without labels, the files "
    "are copied to the swarm's repository.",
    examples=("skep volume backup shop_rows", "skep volume backup shop_rows shop_uploads --detach"),
    add_arguments=_add_backup_arguments,
    run=with_volume_hint(_back_up),
)
TRIAL = Command(
    description="Verify a volume's last backup now. Skep restores the backup into temporary "
    "volumes, and starts the service on them without a network. It waits for the health check, "
    "runs the command in the label `skep.backup.query`, and then cleans up. Production keeps "
    "running.",
    examples=("skep volume trial shop_rows",),
    add_arguments=_add_trial_arguments,
    run=with_volume_hint(_try_backup),
)
CHECK = Command(
    description="Check backup repositories, and read back a different quarter of their data each "
    "time. Backups wait for a check to end.",
    examples=("skep volume check", "skep volume check backups --all-data --prune"),
    add_arguments=_add_check_arguments,
    run=_check,
)
