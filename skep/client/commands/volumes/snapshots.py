"""`skep volume hand-over` and `forget`: give snapshots to another scope, or delete them."""

from __future__ import annotations

import argparse
from collections import defaultdict
from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from skep.api.types.data.restores import (
    RESPONSE_TIMEOUT_S,
    SelectedSnapshots,
    SnapshotSelection,
    SnapshotStatus,
)
from skep.client.command import Command, UsageError
from skep.client.commands.volumes.operations import add_follow_flags, follow_operations
from skep.client.commands.volumes.restore import add_repository_flag
from skep.client.connection.api_client import ApiClient, connect
from skep.client.exit_codes import ExitCode
from skep.client.machines.plan import add_plan_flags, confirm_plan
from skep.client.output.tables import format_table
from skep.client.output.terminal import print_lines
from skep.client.times import format_time

_HEADINGS = ("VOLUME", "STACK", "SCOPE", "REPOSITORY", "SNAPSHOTS", "NEWEST")


def _add_selection_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("volume", nargs="?", metavar="VOLUME", help="the snapshots of this volume")
    parser.add_argument("--stack", metavar="STACK", help="the snapshots of this stack")
    parser.add_argument("--scope", metavar="SCOPE", help="only the snapshots that this scope owns")
    add_repository_flag(parser)
    add_plan_flags(parser)


def _send_after_asking(
    args: argparse.Namespace, api: ApiClient, action: str, question: str, **query: str
) -> SelectedSnapshots | None:
    """Show the selected snapshots, and change exactly those. Return None for a dry run."""
    if "" in (args.volume, args.stack, args.scope):  # an unset shell variable must not select more
        raise UsageError("an argument is empty")
    selection = SnapshotSelection(
        Volume=args.volume or "",
        Stack=args.stack or "",
        Scope=args.scope or "",
        Repository=args.repository,
    )

    def send(body: SnapshotSelection) -> SelectedSnapshots:
        path = f"/cluster/volume-snapshots/{action}"
        return api.post(
            path, SelectedSnapshots, body=body, query=query, timeout_s=RESPONSE_TIMEOUT_S
        )

    snapshots = send(replace(selection, DryRun=True)).Snapshots
    print_lines(format_table([_HEADINGS, *_format_rows(snapshots)]))
    if not confirm_plan(args, question):
        return None
    return send(replace(selection, IDs=[snapshot.ID for snapshot in snapshots]))


def _format_rows(snapshots: Sequence[SnapshotStatus]) -> Iterator[tuple[str, ...]]:
    groups = defaultdict(list)
    for one in snapshots:
        groups[one.Volume, one.Stack or "-", one.Scope or "-", one.Repository].append(one)
    for key, group in sorted(groups.items()):
        yield *key, str(len(group)), format_time(group[-1].Time)


def _add_handover_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--to", required=True, metavar="SCOPE", help="the scope that gets them")
    _add_selection_arguments(parser)


def _hand_over(args: argparse.Namespace) -> None:
    question = f"Give these snapshots to the scope {args.to}?"
    if _send_after_asking(args, connect(args), "hand-over", question, to=args.to):
        print_lines([f"the scope {args.to} now owns these snapshots"])


def _add_forget_arguments(parser: argparse.ArgumentParser) -> None:
    _add_selection_arguments(parser)
    add_follow_flags(parser)


def _forget(args: argparse.Namespace) -> ExitCode:
    api = connect(args)
    result = _send_after_asking(args, api, "forget", "Delete these snapshots for good?")
    return follow_operations(args, api, result.Operations) if result else ExitCode.OK


HAND_OVER = Command(
    description="Give snapshots to another scope, whose users can then restore them. A snapshot "
    "stays with the scope that took it, also when its stack moves, or the scope is renamed or "
    "removed. The command shows the snapshots, and asks first. It is for administrators.",
    examples=(
        "skep volume hand-over --stack blog --to news",
        "skep volume hand-over blog_rows --to news --dry-run",
    ),
    add_arguments=_add_handover_arguments,
    run=_hand_over,
)
FORGET = Command(
    description="Delete the snapshots of a removed stack or volume, which never expire. The "
    "command shows the snapshots, and asks first. It refuses a volume that a service mounts, and "
    "spares the snapshots of other clusters. It is for administrators.",
    examples=("skep volume forget --stack blog", "skep volume forget shop_old --dry-run"),
    add_arguments=_add_forget_arguments,
    run=_forget,
)
