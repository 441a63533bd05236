"""`skep gateway logs`: print and follow the requests that the gateways of all nodes have served."""

from __future__ import annotations

import argparse
import re
from datetime import datetime

from skep.api.errors import Unavailable
from skep.api.ids import short_id
from skep.api.types.monitoring.traffic import GatewayLogEntry
from skep.client.command import Command
from skep.client.connection.api_client import connect
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, print_stream_item
from skep.client.output.terminal import colored, print_warning
from skep.client.times import parse_since
from skep.process.times import from_api_time

_DEFAULT_TAIL = "100"
_REPEATABLE_FILTERS = (
    ("service", "SERVICE", "only this service"),
    ("node", "NODE", "only the requests that arrived at this node"),
    ("host-name", "NAME", "only this host name"),
    ("path", "PREFIX", "only paths that start with this text"),
    ("status", "STATUS", "only this status (502) or class (5xx); 0 is no response"),
)


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("-f", "--follow", action="store_true", help="keep printing new requests")
    parser.add_argument(
        "-n",
        "--tail",
        type=_parse_tail,
        metavar="N",
        help=f"only the last N requests, or all (default: {_DEFAULT_TAIL}; all with --since)",
    )
    parser.add_argument(
        "--since",
        type=parse_since,
        default="",
        metavar="TIME",
        help="only requests since a time (2026-01-02T13:23:37Z) or within a duration (10m)",
    )
    parser.add_argument("--stack", metavar="STACK", help="only the services of this stack")
    for name, metavar, text in _REPEATABLE_FILTERS:
        parser.add_argument(
            f"--{name}", action="append", default=[], metavar=metavar, help=f"{text}; repeatable"
        )
    parser.add_argument(
        "--slower-than", metavar="DURATION", help="only requests that took longer, such as 500ms"
    )
    parser.add_argument(
        "--refused",
        action="store_true",
        help="only requests that the gateway refused or could not complete",
    )
    add_format_flags(parser)


def _parse_tail(text: str) -> str:
    if not re.fullmatch(r"all|[0-9]{1,18}", text):
        raise argparse.ArgumentTypeError(f"{text!r} is neither a number of requests nor `all`")
    return text


def _show_logs(args: argparse.Namespace) -> int:
    query = {
        "service": args.service,
        "node": args.node,
        "host": args.host_name,
        "path": args.path,
        "status": args.status,
        "follow": args.follow,
        "since": args.since,
        "tail": args.tail or ("all" if args.since else _DEFAULT_TAIL),
        "stack": args.stack,
        "slower-than": args.slower_than,
        "refused": args.refused,
    }
    exit_code = ExitCode.OK
    for entry in connect(args).stream("/cluster/gateway/logs", GatewayLogEntry, query=query):
        if entry.Error or entry.Warning:
            print_warning(entry.Error or f"{_format_time(entry)} {entry.Warning}")
            exit_code = ExitCode.FAILED if entry.Error else exit_code
        else:
            print_stream_item(args, entry, _format_entry(entry))
    if args.follow:
        raise Unavailable("the manager has ended the stream: run the command again with --since")
    return exit_code


def _format_time(entry: GatewayLogEntry) -> str:
    time = datetime.fromtimestamp(from_api_time(entry.Time) / 1e9).astimezone()
    return time.isoformat(timespec="milliseconds")


def _format_entry(entry: GatewayLogEntry) -> str:
    status = str(entry.Status or "-")
    cells = (
        *(_format_time(entry), entry.Node, entry.Client, entry.Method, entry.Host + entry.Path),
        colored(status, "red") if entry.Status >= 500 else status,
        f"{entry.DurationMs}ms",
        f"{entry.Task}.{short_id(entry.TaskID)}" if entry.TaskID else entry.Service,
    )
    line = " ".join(cell or "-" for cell in cells)
    line += f": {entry.Reason}" if entry.Reason else ""
    return line + (
        f" (and {entry.Omitted:,} similar requests, not logged)" if entry.Omitted else ""
    )


LOGS = Command(
    description="Print the requests that the HTTP gateways of all nodes have served, with the "
    "reason for each that a gateway refused or could not complete. Exit with 1 if a node's log "
    "cannot be read.",
    examples=(
        "skep gateway logs -f --stack shop",
        "skep gateway logs --service shop_web --status 5xx --since 1h",
        "skep gateway logs --slower-than 500ms --format json",
    ),
    add_arguments=_add_arguments,
    run=_show_logs,
)
