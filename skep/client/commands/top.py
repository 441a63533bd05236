"""`skep top`: show the CPU, memory and network usage of nodes, services and tasks."""

from __future__ import annotations

import argparse
import math
import time
from collections.abc import Mapping
from typing import Any, NoReturn, get_args

from skep.api.errors import SkepError
from skep.api.types.cluster_stats import (
    MAX_HISTORY_PAGE_SIZE,
    MAX_HISTORY_S,
    MAX_PAGE_SIZE,
    NodeStats,
    ServiceStats,
    SortKey,
    StatsPage,
    TaskStats,
)
from skep.client.command import Command, UsageError
from skep.client.commands.top_format import format_stats
from skep.client.connection.api_client import ApiClient, connect
from skep.client.filters import add_filter_flag, group_filters
from skep.client.output.formats import add_format_flags, format_items
from skep.client.output.progress import Progress
from skep.client.output.terminal import is_terminal, print_lines, print_warnings
from skep.client.waiting import is_transient, parse_seconds

_PAGE_TYPES: Mapping[str, type[StatsPage[Any]]] = {
    "nodes": StatsPage[NodeStats],
    "services": StatsPage[ServiceStats],
    "tasks": StatsPage[TaskStats],
}
# Nodes report every five seconds.
_WATCH_INTERVAL_S = 5.0


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "kind", nargs="?", choices=list(_PAGE_TYPES), help="nodes, services or tasks"
    )
    parser.add_argument(
        "service", nargs="?", metavar="SERVICE", help="only this service, or its tasks"
    )
    add_filter_flag(
        parser, "id, name or label; for services and tasks also stack; for tasks also node"
    )
    parser.add_argument(
        "--sort",
        choices=get_args(SortKey),
        default="cpu",
        help="cpu (default), memory, network or name",
    )
    parser.add_argument(
        "--since",
        type=_parse_history,
        default=0,
        metavar="DURATION",
        help="show graphs and peaks for this period, such as 15m; at most 1h",
    )
    parser.add_argument(
        "-n",
        "--limit",
        type=_parse_count,
        default=0,
        metavar="N",
        help=f"show at most N rows (default: {MAX_PAGE_SIZE}; --since: {MAX_HISTORY_PAGE_SIZE})",
    )
    parser.add_argument(
        "--offset", type=_parse_count, default=0, metavar="N", help="skip the first N rows"
    )
    parser.add_argument("-w", "--watch", action="store_true", help="refresh every five seconds")
    add_format_flags(parser, quiet_help="print only ids")


def _parse_count(text: str) -> int:
    if not text.isdecimal():
        raise argparse.ArgumentTypeError(f"{text!r} is not a number of rows: write 0 or more")
    return int(text)


def _parse_history(text: str) -> int:
    seconds = math.ceil(parse_seconds(text))
    if seconds > MAX_HISTORY_S:
        raise argparse.ArgumentTypeError("the leader keeps only the last hour: write at most 1h")
    return seconds


def _run(args: argparse.Namespace) -> None:
    if args.kind == "nodes" and args.service is not None:
        raise UsageError("nodes takes no service: to select nodes, use --filter name=NAME")
    if args.kind is None and (args.filter or args.format or args.quiet):
        args.kind = "services"
    api = connect(args)
    lines, warnings = _fetch_output(api, args)
    if args.watch:
        _watch(api, args, lines, warnings)
    print_lines(lines)
    print_warnings(warnings)


def _watch(
    api: ApiClient, args: argparse.Namespace, lines: list[str], warnings: list[str]
) -> NoReturn:
    """Show the output and refresh it until interrupted, even across leader changes."""
    progress = Progress(args)
    is_table = not (args.format or args.quiet)
    try:
        while True:
            if is_table and is_terminal():
                progress.update(*lines, *warnings)
            elif is_table:
                print_lines([*lines, *warnings, ""])
            else:
                print_lines(lines)
                if warnings:
                    progress.warn("; ".join(warnings))
            lines, warnings = _refresh(api, args, progress)
    finally:
        progress.finish()


def _refresh(
    api: ApiClient, args: argparse.Namespace, progress: Progress
) -> tuple[list[str], list[str]]:
    """Wait one interval and fetch the output, retrying on transient errors."""
    while True:
        time.sleep(_WATCH_INTERVAL_S)
        try:
            return _fetch_output(api, args)
        except SkepError as error:
            if not is_transient(error):
                raise
            progress.warn(f"{error.message}; trying again")


def _fetch_output(api: ApiClient, args: argparse.Namespace) -> tuple[list[str], list[str]]:
    """Return the lines to print, and warnings about missing rows or history."""
    lines: list[str] = []
    warnings: list[str] = []
    for kind in [args.kind] if args.kind else ["nodes", "services"]:
        page = api.get(f"/cluster/stats/{kind}", _PAGE_TYPES[kind], query=_build_query(args))
        if args.quiet:
            lines += [item.ID for item in page.Items]
        elif args.format:
            lines += format_items(args.format, page.Items)
        else:
            lines += [""] if lines else []
            lines += format_stats(kind, page.Items, has_history=bool(args.since))
        warnings += _list_warnings(args, kind, page)
    return lines, list(dict.fromkeys(warnings))


def _build_query(args: argparse.Namespace) -> dict[str, Any]:
    by_service = [] if args.service is None else [("service", args.service)]
    return {
        "filters": group_filters([*by_service, *args.filter]),
        "sort": args.sort,
        "history": args.since,
        "limit": args.limit,
        "offset": args.offset,
    }


def _list_warnings(args: argparse.Namespace, kind: str, page: StatsPage[Any]) -> list[str]:
    warnings = []
    shown = args.offset + len(page.Items)
    if not args.limit and shown < page.Total:
        warnings.append(f"{page.Total - shown} more {kind} are not shown: use --offset {shown}")
    history = page.Items[0].History if page.Items else None
    if history is not None and history.Start < page.CollectedSince:
        warnings.append(f"the history starts at {page.CollectedSince}, when the leader was elected")
    return warnings


TOP = Command(
    description="Show the CPU (in cores), memory and network usage of nodes, services or tasks, "
    "beside their reservations and limits. A percentage is the share of the limit, or of a node's "
    "capacity. A row without data shows the reason.\n\n"
    "Without an argument, show nodes and services; with --filter, --format or -q, only services.",
    examples=(
        "skep top",
        "skep top tasks web --watch",
        "skep top services --since 1h  # with graphs",
        "skep top tasks --filter node=worker1 --sort memory -n 10",
        "skep top nodes --format json",
    ),
    add_arguments=_add_arguments,
    run=_run,
)
