"""`skep volume move`: move volumes to another node, with the services that mount them."""

from __future__ import annotations

import argparse

from skep.api.errors import Unsupported
from skep.api.reasons.errors import ErrorReason
from skep.api.types.data.volume_operations import MoveRequest, VolumeOperationStatus
from skep.client.command import Command
from skep.client.commands.project.hints import with_volume_hint
from skep.client.commands.volumes.operations import add_follow_flags, follow_operations
from skep.client.connection.api_client import ApiClient, ErrorResponse, connect
from skep.client.exit_codes import ExitCode
from skep.client.output.terminal import print_lines


def start_moves(
    args: argparse.Namespace, api: ApiClient, request: MoveRequest
) -> list[VolumeOperationStatus]:
    """Start or plan moves, and print them."""
    try:
        moves = api.post("/cluster/volume-moves", list[VolumeOperationStatus], body=request)
    except ErrorResponse as error:
        if error.http_status == 404 and ErrorReason.NO_ROUTE in error.reasons:
            raise Unsupported("this manager is too old to move volumes: upgrade it") from error
        raise
    if not (args.quiet or args.detach) or request.DryRun:
        verb = "would move" if request.DryRun else "moving"
        print_lines(f"{verb} {_describe_move(move)}" for move in moves)
    return moves


def _describe_move(move: VolumeOperationStatus) -> str:
    services = f", with {', '.join(move.Services)}" if move.Services else ""
    return f"{', '.join(move.Volumes)} from {move.SourceNode} to {move.TargetNode}{services}"


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("volumes", metavar="VOLUME", nargs="+", help="a name from `skep volume ls`")
    parser.add_argument("node", metavar="NODE", help="the node that gets the volumes")
    parser.add_argument(
        "--dry-run", action="store_true", help="show which volumes would move, and change nothing"
    )
    add_follow_flags(parser)


def _move(args: argparse.Namespace) -> ExitCode:
    api = connect(args)
    request = MoveRequest(Volumes=args.volumes, Node=args.node, DryRun=args.dry_run)
    moves = start_moves(args, api, request)
    if not (moves or args.quiet or args.detach):
        print_lines(f"{name} is already on {args.node}" for name in args.volumes)
    return ExitCode.OK if args.dry_run else follow_operations(args, api, moves)


MOVE = Command(
    description="Move volumes to another node. The data is copied while the services run. They "
    "then stop for the last changes, and start on the new node. All volumes that these services "
    "mount move together. The old node keeps its copies until `skep volume prune`.",
    examples=("skep volume move shop_rows node3", "skep volume move shop_rows node3 --dry-run"),
    add_arguments=_add_arguments,
    run=with_volume_hint(_move),
)
