"""`skep top`: show the resource usage of nodes, services and tasks, and their HTTP traffic."""

from __future__ import annotations

import argparse
import math
import time
from collections.abc import Mapping
from typing import Any, NoReturn, get_args

from skep.api.behavior_changes.v0_4 import TOP_TRAFFIC
from skep.api.errors import InvalidArgument, SkepError, Unsupported
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.reasons.errors import ErrorReason, parse_error_message
from skep.api.types.monitoring.cluster_stats import (
    MAX_DAY_PAGE_SIZE,
    MAX_HISTORY_PAGE_SIZE,
    MAX_HISTORY_S,
    MAX_PAGE_SIZE,
    MAX_TASK_HISTORY_S,
    NodeStats,
    ServiceStats,
    SortKey,
    StatsPage,
    TaskStats,
)
from skep.client.command import Command, UsageError
from skep.client.commands.monitoring.top_format import format_stats
from skep.client.commands.monitoring.top_traffic import format_breakdown, format_traffic
from skep.client.connection.api_client import ApiClient, connect
from skep.client.connection.node import is_change_disabled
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
        "kind",
        nargs="?",
        choices=[*_PAGE_TYPES, "traffic"],
        help="nodes, services, tasks or traffic",
    )
    parser.add_argument(
        "service", nargs="?", metavar="SERVICE", help="only this service, or its tasks"
    )
    add_filter_flag(parser, "id, name or label; except for nodes also stack; for tasks also node")
    parser.add_argument(
        "--sort",
        choices=get_args(SortKey),
        help="cpu (default), memory, network, requests (default for traffic), errors, latency or "
        "name",
    )
    parser.add_argument(
        "--since",
        type=_parse_history,
        default=0,
        metavar="DURATION",
        help="show graphs and peaks for this period, such as 15m; at most 24h, or 1h for tasks",
    )
    parser.add_argument(
        "-n",
        "--limit",
        type=_parse_count,
        default=0,
        metavar="N",
        help=f"show at most N rows (default: {MAX_PAGE_SIZE}; --since: {MAX_HISTORY_PAGE_SIZE}, or "
        f"{MAX_DAY_PAGE_SIZE} beyond 1h)",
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
        raise argparse.ArgumentTypeError("the managers keep only the last day: write at most 24h")
    return seconds


def _run(args: argparse.Namespace) -> None:
    if args.kind == "nodes" and args.service is not None:
        raise UsageError("nodes takes no service: to select nodes, use --filter name=NAME")
    if args.kind is None and (args.filter or args.format or args.quiet):
        args.kind = "services"
    if args.kind == "tasks" and args.since > MAX_TASK_HISTORY_S:
        raise UsageError("the leader keeps only the last hour of a task: write at most --since 1h")
    args.sort = args.sort or ("requests" if args.kind == "traffic" else "cpu")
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
    if args.kind == "traffic":
        return _fetch_traffic(api, args)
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
            has_traffic = (
                kind != "nodes"
                and not args.since
                and any(item.Traffic for item in page.Items)
                and not is_change_disabled(api, TOP_TRAFFIC)
            )
            lines += format_stats(
                kind, page.Items, has_history=bool(args.since), has_traffic=has_traffic
            )
        warnings += _list_warnings(args, kind, page)
    return lines, list(dict.fromkeys(warnings))


def _fetch_traffic(api: ApiClient, args: argparse.Namespace) -> tuple[list[str], list[str]]:
    """Return the table of HTTP services; for one service, also its revisions and tasks."""
    if args.service is None:
        query = _build_query(args, ("label", HTTP_TARGET_PORT.name))
    else:  # the limit and the offset apply to the tasks
        query = {**_build_query(args), "limit": 0, "offset": 0}
    page = _fetch_http_services(api, query)
    services = [service for service in page.Items if service.Traffic is not None]
    if args.service is not None and page.Items and not services:
        raise InvalidArgument(
            f"service {page.Items[0].Name} has no HTTP port, so the gateway sees none of its "
            f"requests: add the label {HTTP_TARGET_PORT.name}"
        )
    warnings = _list_warnings(args, "services", page)
    if args.quiet:
        return [service.ID for service in services], warnings
    if args.format:
        return [*format_items(args.format, services)], warnings
    lines = [*format_traffic(services, has_history=bool(args.since))]
    if args.service is not None and services:
        filters = {"service": [services[0].ID]}
        query = {**_build_query(args), "filters": filters, "history": 0}
        tasks = api.get("/cluster/stats/tasks", StatsPage[TaskStats], query=query)
        lines += format_breakdown(services[0], tasks.Items)
        warnings += _list_warnings(args, "tasks", tasks)
    return lines, warnings


def _fetch_http_services(api: ApiClient, query: dict[str, Any]) -> StatsPage[ServiceStats]:
    try:
        return api.get("/cluster/stats/services", StatsPage[ServiceStats], query=query)
    except SkepError as error:
        if ErrorReason.UNKNOWN_SORT_KEY not in parse_error_message(error.message):
            raise
        raise Unsupported("the leader counts no requests: upgrade the managers to 0.4.0") from error


def _build_query(args: argparse.Namespace, *filters: tuple[str, str]) -> dict[str, Any]:
    by_service = [] if args.service is None else [("service", args.service)]
    return {
        "filters": group_filters([*by_service, *args.filter, *filters]),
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
        cause = ", when the leader was elected" if kind == "tasks" else ""
        warnings.append(f"the history starts at {page.CollectedSince}{cause}")
    return warnings


TOP = Command(
    description="Show the CPU (in cores), memory and network usage of nodes, services or tasks, "
    "beside their reservations and limits. A percentage is the share of the limit, or of a node's "
    "capacity. A row without data shows the reason.\n\n"
    "`traffic` shows the requests, errors and latency of HTTP services in the last minute; for one "
    "service, also those of its revisions and tasks.\n\n"
    "Without an argument, show nodes and services; with --filter, --format or -q, only services.",
    examples=(
        "skep top",
        "skep top tasks web --watch",
        "skep top traffic web  # by revision and task",
        "skep top services --since 1h  # with graphs",
        "skep top tasks --filter node=worker1 --sort memory -n 10",
        "skep top nodes --format json",
    ),
    add_arguments=_add_arguments,
    run=_run,
)
