"""`skep kept-logs`: list and delete the logs of ended tasks on all nodes."""

from __future__ import annotations

import argparse
import sys

from skep.api.errors import NotFound, Unavailable
from skep.api.ids import short_id
from skep.api.types.monitoring.kept_logs import KeptLog, KeptLogSummary
from skep.client.command import Command, UsageError
from skep.client.commands.image import describe_failures
from skep.client.commands.monitoring.top_format import format_bytes
from skep.client.connection.api_client import connect
from skep.client.output.formats import add_format_flags, print_listing
from skep.client.output.terminal import print_lines
from skep.client.times import format_time

_PATH = "/cluster/kept-logs"
_HEADINGS = ("TASK", "NAME", "NODE", "EXIT CODE", "ENDED", "SIZE")
# The manager limits its wait for each node. These limits allow for a thousand slow nodes.
_LIST_TIMEOUT_S = 300.0
_DELETE_TIMEOUT_S = 3600.0


def _add_filter_flags(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--stack", type=_check_name, metavar="STACK", help="only this stack")
    parser.add_argument(
        "--service",
        type=_check_name,
        action="append",
        metavar="SERVICE",
        help="only this service, by name or id; may be repeated",
    )
    parser.add_argument("--task", type=_check_name, metavar="ID", help="only this task")
    parser.add_argument(
        "--node", action="append", metavar="NODE", help="only this node; may be repeated"
    )


def _check_name(text: str) -> str:
    """Reject the empty value of an unset shell variable, which would widen the selection."""
    if not text:
        raise argparse.ArgumentTypeError("the value is empty")
    return text


def _get_filters(args: argparse.Namespace) -> dict[str, object]:
    return {"stack": args.stack, "service": args.service, "task": args.task, "node": args.node}


def _add_list_arguments(parser: argparse.ArgumentParser) -> None:
    _add_filter_flags(parser)
    parser.add_argument(
        "-n", "--limit", type=int, default=100, metavar="N", help="at most N logs (default: 100)"
    )
    add_format_flags(parser, quiet_help="print only the tasks' ids")


def _list(args: argparse.Namespace) -> None:
    query = _get_filters(args) | {"limit": args.limit}
    summary = connect(args).get(_PATH, KeptLogSummary, query=query, timeout_s=_LIST_TIMEOUT_S)
    print_listing(args, summary.Logs, _HEADINGS, _format_row, key=lambda log: log.TaskID)
    if summary.Count > len(summary.Logs):
        note = f"These are the newest {len(summary.Logs)} of {_describe(summary)}."
        print_lines([note], sys.stderr)
    if summary.Failures:
        raise Unavailable(f"the list lacks the logs of {describe_failures(summary.Failures)}")


def _format_row(log: KeptLog) -> tuple[str, ...]:
    return (
        short_id(log.TaskID),
        f"{log.Service}.{log.Slot}" if log.Slot else log.Service,
        log.Node,
        str(log.ExitCode),
        format_time(log.FinishedAt),
        format_bytes(log.Size) + (" (cut)" if log.IsCut else ""),
    )


def _describe(summary: KeptLogSummary) -> str:
    return f"{summary.Count} log{'' if summary.Count == 1 else 's'} ({format_bytes(summary.Size)})"


def _add_remove_arguments(parser: argparse.ArgumentParser) -> None:
    _add_filter_flags(parser)
    parser.add_argument("--all", action="store_true", help="the logs of all stacks and services")


def _remove(args: argparse.Namespace) -> None:
    if args.all == bool(args.stack or args.service or args.task):
        raise UsageError("use either --all, or --stack, --service or --task")
    query = _get_filters(args) | {"all": int(args.all)}
    summary = connect(args).delete(_PATH, KeptLogSummary, query=query, timeout_s=_DELETE_TIMEOUT_S)
    if not (summary.Count or summary.Running or summary.Failures or args.all):
        raise NotFound("no task's log matches: see `skep kept-logs ls`")
    print_lines([f"Deleted {_describe(summary)}."])
    if summary.Running:
        note = (
            f"Warning: the logs of running tasks ({summary.Running}) remain. To delete them too, "
            "replace the tasks with `docker service update --force`, and run this command again."
        )
        print_lines([note], sys.stderr)
    if summary.Failures:
        raise Unavailable(f"logs may remain on {describe_failures(summary.Failures)}")


LS = Command(
    description="List the logs of ended tasks on all nodes, newest first, also those of removed "
    "services. `skep service logs TASK` prints a log.\n\n"
    "The command exits with 1 if a node does not answer, after it has listed the others.",
    examples=("skep kept-logs ls --stack shop", "skep kept-logs ls --service shop_backup -n 10"),
    add_arguments=_add_list_arguments,
    run=_list,
)
RM = Command(
    description="Delete the logs of ended tasks on all nodes at once, for example after a program "
    "has printed a secret. The logs of running tasks remain.\n\n"
    "The command exits with 1 if no log matches, or if a node fails or does not answer.",
    examples=("skep kept-logs rm --service shop_web", "skep kept-logs rm --stack shop"),
    add_arguments=_add_remove_arguments,
    run=_remove,
)
