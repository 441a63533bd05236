"""`skep node recover`: restore the volumes of a lost node on others, and start their services."""

from __future__ import annotations

import argparse
import time
from functools import partial
from typing import Final

from msgspec import UNSET

from skep.api.errors import Conflict
from skep.api.types.data.restores import RESPONSE_TIMEOUT_S, RecoveryPlan, RecoveryRequest
from skep.client.command import Command, UsageError
from skep.client.commands.cluster.repository import replace_former_nodes
from skep.client.commands.volumes.operations import add_follow_flags
from skep.client.commands.volumes.restore import add_repository_flag, follow_restores, print_plan
from skep.client.connection.api_client import ApiClient, connect
from skep.client.exit_codes import ExitCode
from skep.client.output.terminal import print_error, print_lines, print_warnings

_DECISION_TIMEOUT_S: Final = 120.0
_DECISION_POLL_S: Final = 2.0


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "node", metavar="NODE", nargs="?", default="", help="a node that is down or was removed"
    )
    parser.add_argument("--all", action="store_true", help="recover all such nodes")
    parser.add_argument(
        "--to", default="", metavar="NODE", help="the node that gets the volumes (default: any)"
    )
    parser.add_argument(
        "--without",
        action="append",
        default=[],
        metavar="VOLUME",
        help="give up a volume or a folder, so that its services start without its data; may be "
        "repeated",
    )
    source = parser.add_mutually_exclusive_group()
    source.add_argument(
        "--from-copies",
        dest="use_copies",
        action="store_const",
        const=True,
        help="restore from the copy that a move left on another node, if it is newer than the "
        "backups; also use a standby copy even if a newer backup is unreadable or in doubt",
    )
    source.add_argument(
        "--from-backups",
        dest="use_copies",
        action="store_const",
        const=False,
        help="restore from the backups, even if a newer copy exists, if the volume has since been "
        "replaced or given up, or if a backup has shrunk or failed a trial restore",
    )
    parser.add_argument(
        "--rebuild",
        action="append",
        metavar="SERVICE[.SLOT]",
        help="rebuild a replication group that has lost most of its members, from the remaining "
        "member or from the backups. This can lose acknowledged writes; may be repeated",
    )
    parser.add_argument(
        "--member",
        metavar="SERVICE.SLOT",
        help="instead of a node, recover a member of a replication group that cannot catch up: "
        "it clones into empty volumes",
    )
    add_repository_flag(parser)
    parser.add_argument(
        "--force",
        action="store_true",
        help="recover a node whose containers still run, and give up all that they have written "
        "since their backups",
    )
    parser.add_argument("--dry-run", action="store_true", help="show the plan, and change nothing")
    add_follow_flags(parser)


def _recover(args: argparse.Namespace) -> ExitCode:
    if not args.member and bool(args.node) == args.all:
        raise UsageError("name either the lost node, or --all")
    api = connect(args)
    is_quiet = args.quiet or args.detach
    is_paused = (
        args.all
        and not (args.dry_run or args.member)
        and replace_former_nodes(api, is_quiet=is_quiet)
    )
    plan = _start(args, api)
    for group in plan.Groups:
        print_plan(args, group)
    print_warnings(plan.Warnings)
    exit_code = follow_restores(args, api, plan.Groups)
    # The problems come last, where the progress of the other volumes does not hide them.
    problems = [*plan.Problems]
    for group in filter(lambda group: group.Problems, plan.Groups):
        problems += group.Problems
        if group.Services:
            problems.append(
                f"still down: {', '.join(group.Services)}; solve that, and run the command again"
            )
    for problem in problems:
        print_error(f"{args.prog}: {problem}")
    if not (plan.Groups or problems or args.quiet or args.detach):
        nodes = ", ".join(plan.Nodes) or "any lost node"
        print_lines([f"No volume is left to restore from {nodes}."])
    if is_paused and not is_quiet:
        print_lines(["When all data is back, resume the backups: skep cluster backup --repository"])
    return ExitCode.FAILED if problems else exit_code


def _start(args: argparse.Namespace, api: ApiClient) -> RecoveryPlan:
    """Send the request, again and again while the leader does not know whether a node is gone."""
    request = RecoveryRequest(
        Node=args.node,
        All=args.all,
        To=args.to,
        Repository=args.repository,
        Without=args.without,
        Force=args.force,
        UseCopies=args.use_copies,
        Rebuild=args.rebuild or UNSET,
        Member=args.member or UNSET,
        DryRun=args.dry_run,
    )
    deadline_s, shown = time.monotonic() + (args.timeout or _DECISION_TIMEOUT_S), ""
    send = partial(api.post, body=request, timeout_s=RESPONSE_TIMEOUT_S)
    while (plan := send("/cluster/recoveries", RecoveryPlan)).Undecided:
        names = ", ".join(plan.Undecided)
        if time.monotonic() > deadline_s:
            raise Conflict(
                f"the leader cannot tell whether {names} still runs: see `skep status`. If a "
                "machine is gone for good, remove it with `docker node rm --force`, and try again"
            )
        if names != shown and not args.quiet:
            print_error(
                f"{args.prog}: waiting until {names} counts as lost, and reading the backups"
            )
        shown = names
        time.sleep(_DECISION_POLL_S)
    return plan


RECOVER = Command(
    description="Restore all volumes of a lost node on other nodes, from their newest backups or "
    "standby copies, and start their services there. Prints how old each volume's data is. If a "
    "volume has no backup or standby copy, its service is not started, and the command exits with "
    "1. You can repeat the command at any time.\n\n"
    "A member of a replication group gets empty volumes on a free node, and clones from the other "
    "members.\n\n"
    "If the node returns, its old tasks stop, and its volumes are kept as copies.",
    examples=(
        "skep node recover node2 --dry-run",
        "skep node recover node2 --to node4",
        "skep node recover node2 --without shop_sessions",
        "skep node recover --all",
    ),
    add_arguments=_add_arguments,
    run=_recover,
)
