"""`skep volume operations` and `cancel`, and the wait that all commands with an operation share."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from functools import partial

from skep.api.types.data.volume_operations import (
    VolumeOperationKind,
    VolumeOperationPhase,
    VolumeOperationStatus,
)
from skep.client.command import Command
from skep.client.commands.monitoring.top_format import format_bytes
from skep.client.connection.api_client import ApiClient, api_path, connect
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, print_listing
from skep.client.output.progress import Progress
from skep.client.output.terminal import print_error, print_lines
from skep.client.waiting import add_detach_flag, add_timeout_flag, wait

_HEADINGS = ("ID", "KIND", "VOLUMES", "NODES", "PHASE", "MESSAGE")


def add_follow_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags that `follow_operations` reads."""
    add_detach_flag(parser, "print the operation's id, and do not wait")
    parser.add_argument("-q", "--quiet", action="store_true", help="print only errors")
    add_timeout_flag(parser)


def follow_operations(
    args: argparse.Namespace, api: ApiClient, operations: Sequence[VolumeOperationStatus]
) -> ExitCode:
    """Show the progress of operations until all have ended; fail if one of them has."""
    if args.detach:
        print_lines(operation.ID for operation in operations)
        return ExitCode.OK
    statuses = {operation.ID: operation for operation in operations}

    def poll(progress: Progress) -> ExitCode | None:
        for id_ in [id_ for id_, status in statuses.items() if not status.Phase.is_final]:
            status = statuses[id_] = _fetch(api, id_)
            if status.Phase is VolumeOperationPhase.COMPLETED:
                progress.log(status.Message, *status.Notes, *_format_output(status))
            elif status.Phase is VolumeOperationPhase.FAILED:
                progress.warn(f"the {describe_operation(status)} has failed: {status.Message}")
                if status.Output:
                    progress.warn("\n".join(_format_output(status)))
                progress.log(*status.Notes)
        active = [status for status in statuses.values() if not status.Phase.is_final]
        progress.update(*(_format_progress(s, progress.is_live) for s in active if s.Message))
        if active:
            return None
        has_failed = any(s.Phase is VolumeOperationPhase.FAILED for s in statuses.values())
        return ExitCode.FAILED if has_failed else ExitCode.OK

    on_timeout = "the work continues: see `skep volume operations`"
    return wait(args, poll, on_timeout=on_timeout, is_eager=len(operations) == 1)


def describe_operation(status: VolumeOperationStatus) -> str:
    """Return a name such as `move of shop_rows`."""
    is_upkeep = status.Kind in (VolumeOperationKind.CHECK, VolumeOperationKind.PRUNE)
    subject = status.Repository if is_upkeep else ", ".join(status.Volumes)
    return f"{status.Kind} of {subject}" if subject else status.Kind


def _fetch(api: ApiClient, ref: str) -> VolumeOperationStatus:
    return api.get(api_path("cluster", "volume-operations", ref), VolumeOperationStatus)


def _format_output(status: VolumeOperationStatus) -> list[str]:
    lines = [f"  {line}" for line in status.Output]
    return lines and ["the last output of the failed command:", *lines]


def _format_progress(status: VolumeOperationStatus, shows_bytes: bool) -> str:
    return f"{describe_operation(status)}: {status.Message}{_format_bytes(status) * shows_bytes}"


def _format_bytes(status: VolumeOperationStatus) -> str:
    total = f" of {format_bytes(status.TotalBytes)}" if status.TotalBytes else ""
    return f" ({format_bytes(status.DoneBytes)}{total})" if status.DoneBytes else ""


def _list(args: argparse.Namespace) -> None:
    operations = connect(args).get(
        "/cluster/volume-operations", list[VolumeOperationStatus], query={"trials": "true"}
    )
    print_listing(args, operations, _HEADINGS, _format_row)


def _format_row(status: VolumeOperationStatus) -> tuple[str, ...]:
    nodes = " -> ".join(dict.fromkeys(filter(None, (status.SourceNode, status.TargetNode))))
    volumes, message = ",".join(status.Volumes), status.Message + _format_bytes(status)
    return status.ID[:12], status.Kind, volumes or "-", nodes or "-", status.Phase, message


def _add_cancel_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "operation", metavar="OPERATION", help="an operation's id, or a volume that it works on"
    )
    add_timeout_flag(parser)


def _cancel(args: argparse.Namespace) -> ExitCode:
    api = connect(args)
    path = api_path("cluster", "volume-operations", args.operation, "cancel")
    operation_id = api.post(path, VolumeOperationStatus).ID

    def poll(_: Progress) -> ExitCode | None:
        status = _fetch(api, operation_id)
        if not status.Phase.is_final:
            return None
        if status.Phase is VolumeOperationPhase.COMPLETED:
            print_error(f"{args.prog}: too late: {status.Message}")
            return ExitCode.FAILED
        print_lines([f"{describe_operation(status)}: {status.Message}"])
        return ExitCode.OK

    return wait(args, poll, on_timeout="the operation is still being cancelled")


OPERATIONS = Command(
    description="List the active and the recent moves, backups, restores and trials.",
    examples=("skep volume operations",),
    add_arguments=partial(add_format_flags, quiet_help="print only the operations' ids"),
    run=_list,
)
CANCEL = Command(
    description="Cancel a move, a backup or a restore. Unless it has already switched to the new "
    "data, its services go on with their old data, on their old node.",
    examples=("skep volume cancel shop_rows",),
    add_arguments=_add_cancel_arguments,
    run=_cancel,
)
