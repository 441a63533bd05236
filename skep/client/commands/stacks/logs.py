"""`skep stack logs`: the logs of a stack's services, in chronological order."""

from __future__ import annotations

import argparse
import re
import sys
from collections.abc import Iterator

from skep.api.errors import SkepError, Unavailable
from skep.api.ids import short_id
from skep.api.types.monitoring.logs import StackLogLine
from skep.client.command import Command, UsageError
from skep.client.commands.stacks.flags import add_stack_argument
from skep.client.connection.api_client import ApiClient, api_path, connect
from skep.client.core.log_tail import skip_surplus
from skep.client.output.formats import add_format_flags, print_stream_item
from skep.client.output.terminal import print_lines
from skep.client.times import parse_since
from skep.process.times import SECOND_NS, from_api_time

_COLOR_SEQUENCE = re.compile(r"\x1b\[[0-9;]*m")


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    add_stack_argument(parser)
    parser.add_argument(
        "services", nargs="*", metavar="SERVICE", help="only these services, such as web"
    )
    add_log_flags(parser)


def add_log_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags that select and format log lines."""
    parser.add_argument("-f", "--follow", action="store_true", help="keep printing new lines")
    parser.add_argument(
        "-n",
        "--tail",
        type=_parse_tail,
        default="all",
        metavar="N",
        help="only the last N lines (default: all)",
    )
    parser.add_argument(
        "--tail-per",
        choices=("service", "task"),
        default="task",
        metavar="UNIT",
        help="count --tail for each service, or for each task; on each node, a service's removed "
        "tasks count as one task (default: %(default)s)",
    )
    parser.add_argument(
        "--since",
        type=parse_since,
        default="",
        metavar="TIME",
        help="only lines since a time (2026-01-02T13:23:37Z) or within a duration (10m)",
    )
    parser.add_argument(
        "--until",
        type=_parse_until,
        default="",
        metavar="TIME",
        help="only lines up to a time, or older than a duration",
    )
    parser.add_argument(
        "--grep", default="", metavar="TEXT", help="only lines with this plain text, in any case"
    )
    parser.add_argument("--task", default="", metavar="ID", help="only the task with this id")
    parser.add_argument(
        "--kept",
        action=argparse.BooleanOptionalAction,
        help="include the logs that nodes keep of removed tasks (the default, except for a stack "
        "below compatibility level 0.4.0)",
    )
    parser.add_argument("-t", "--timestamps", action="store_true", help="show each line's time")
    add_format_flags(parser)


def _parse_tail(text: str) -> str:
    if not re.fullmatch(r"all|[0-9]{1,18}", text):
        raise argparse.ArgumentTypeError(f"{text!r} is neither a number of lines nor `all`")
    return text


def _parse_until(text: str) -> str:
    until = parse_since(text)
    if until and not float(until):
        raise argparse.ArgumentTypeError(f"{text!r} is before any log")
    return until


def get_log_query(args: argparse.Namespace) -> dict[str, object]:
    """Return the query parameters for the flags of `add_log_flags`."""
    return {"follow": args.follow, "tail": args.tail, "since": args.since}


def read_lines(
    api: ApiClient, args: argparse.Namespace, path: str, **query: object
) -> Iterator[StackLogLine]:
    """Yield the lines of a merged log. Errors: SkepError if the log is incomplete."""
    if args.follow and args.until:
        raise UsageError("--until cannot be combined with --follow")
    filters = {"grep": args.grep, "until": args.until, "task": args.task, "kept": args.kept}
    query = get_log_query(args) | filters | {"warnings": True} | query
    lines = _stream_lines(api, args, path, query)
    if args.tail_per == "task" or args.tail in ("all", "0"):
        yield from lines
        return
    # A followed stream does not mark the end of its old lines, so another request reads those.
    backlog_query = query | {"follow": False, "warnings": not args.follow}
    backlog, error = _collect_lines(_stream_lines(api, args, path, backlog_query))
    yield from skip_surplus(lines if args.follow else backlog, backlog, int(args.tail))
    if error is not None:
        raise error


def _collect_lines(lines: Iterator[StackLogLine]) -> tuple[list[StackLogLine], SkepError | None]:
    """Return a log's lines, and the error that has ended it early."""
    collected = []
    try:
        while line := next(lines, None):
            collected.append(line)
    except SkepError as error:
        return collected, error
    return collected, None


def _stream_lines(
    api: ApiClient, args: argparse.Namespace, path: str, query: dict[str, object]
) -> Iterator[StackLogLine]:
    for line in api.stream(path, StackLogLine, query=query):
        if line.Error:
            raise SkepError(line.Error)
        if line.Warning:
            print_lines([f"Warning: {line.Warning}"], sys.stderr)
        elif _matches(args, line):
            yield line
    if query["follow"]:
        raise Unavailable("the manager has ended the stream: run the command again with --since")


def _matches(args: argparse.Namespace, line: StackLogLine) -> bool:
    """Apply the filters that a manager before 0.4.0 ignores."""
    if args.until and from_api_time(line.Time) / SECOND_NS > float(args.until):
        return False
    return line.TaskID.startswith(args.task) and args.grep.casefold() in line.Text.casefold()


def strip_colors(text: str) -> str:
    """Remove ANSI colour codes, which would only be noise once they are escaped for output."""
    return _COLOR_SEQUENCE.sub("", text)


def _show_logs(args: argparse.Namespace) -> None:
    path, width = api_path("stacks", args.stack, "logs"), 0
    for line in read_lines(connect(args), args, path, service=args.services):
        origin = f"{line.Task}.{short_id(line.TaskID)}@{line.Node}"
        width = max(width, len(origin))
        text = f"{origin:{width}} | {strip_colors(line.Text)}"
        print_stream_item(args, line, f"{line.Time} {text}" if args.timestamps else text)


LOGS = Command(
    description="Print the logs of a stack's services chronologically, each line with its task "
    "and node, also of removed tasks and services. Exit with 1 if a node's lines are missing, "
    "or the stream breaks.",
    examples=(
        "skep stack logs shop",
        "skep stack logs -f --tail 10 shop web db",
        "skep stack logs --grep timeout --since 24h --until 1h shop",
        "skep stack logs --since 10m --format json shop",
    ),
    add_arguments=_add_arguments,
    run=_show_logs,
)
