"""`skep stack logs`: the logs of a stack's services, in order of time."""

from __future__ import annotations

import argparse
import re
import time
from datetime import datetime

import msgspec

from api.errors import SkepError, Unavailable
from api.types.logs import StackLogLine
from client.command import Command
from client.commands.stack import add_stack_argument
from client.connection.api_client import api_path, connect
from client.exit_codes import ExitCode
from client.output.formats import add_format_flags, print_item
from process.durations import parse_duration_ns

_SHORT_ID_LENGTH = 12
_UNIX_TIMESTAMP = re.compile(r"[0-9]{1,10}(\.[0-9]{1,9})?")
# Programs colour their logs; escaped, these sequences would only be noise.
_COLOR_SEQUENCE = re.compile(r"\x1b\[[0-9;]*m")


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    add_stack_argument(parser)
    parser.add_argument(
        "services", nargs="*", metavar="SERVICE", help="only these services, such as web"
    )
    parser.add_argument("-f", "--follow", action="store_true", help="keep printing new lines")
    parser.add_argument(
        "-n",
        "--tail",
        type=_parse_tail,
        default="all",
        metavar="N",
        help="only the last N lines of each task (default: all)",
    )
    parser.add_argument(
        "--since",
        type=_parse_since,
        default="",
        metavar="TIME",
        help="only lines since a time, such as 2026-01-02T13:23:37Z, or of the last 10m",
    )
    parser.add_argument("-t", "--timestamps", action="store_true", help="show each line's time")
    add_format_flags(parser)


def _parse_tail(text: str) -> str:
    if not re.fullmatch(r"all|[0-9]{1,18}", text):
        raise argparse.ArgumentTypeError(f"{text!r} is neither a number of lines nor `all`")
    return text


def _parse_since(text: str) -> str:
    """Convert a duration or a time to a Unix timestamp. A time without a zone is local."""
    if not text or _UNIX_TIMESTAMP.fullmatch(text):
        return text
    duration_ns = parse_duration_ns(text)
    try:
        if duration_ns is None:
            since_s = datetime.fromisoformat(text).timestamp()
        else:
            since_s = time.time() - duration_ns / 1e9
    except (ValueError, OverflowError):
        raise argparse.ArgumentTypeError(
            f"{text!r} is neither a duration, such as 10m, nor a time, such as 2026-01-02T13:23:37Z"
        ) from None
    return f"{max(since_s, 0):.6f}"


def _show_logs(args: argparse.Namespace) -> int:
    query = {"follow": args.follow, "tail": args.tail, "since": args.since}
    path = api_path("stacks", args.stack, "logs")
    decoder, width = msgspec.json.Decoder(StackLogLine), 0
    for data in connect(args).stream_lines(path, query={**query, "service": args.services}):
        line = decoder.decode(data)
        if line.Error:
            raise SkepError(line.Error)
        origin = f"{line.Task}.{line.TaskID[:_SHORT_ID_LENGTH]}@{line.Node}"
        width = max(width, len(origin))
        text = f"{origin:{width}} | {_COLOR_SEQUENCE.sub('', line.Text)}"
        print_item(args, line, f"{line.Time} {text}" if args.timestamps else text)
    if args.follow:
        raise Unavailable("the manager has ended the stream: run the command again with --since")
    return ExitCode.OK


LOGS = Command(
    description="Print the logs of a stack's services in order of time, each line with its task "
    "and node. Exit with 1 if a node's lines are missing, or the stream breaks.",
    examples=(
        "skep stack logs shop",
        "skep stack logs -f --tail 10 shop web db",
        "skep stack logs --since 10m --format json shop",
    ),
    add_arguments=_add_arguments,
    run=_show_logs,
)
