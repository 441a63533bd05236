"""`skep events`: print the events of the whole cluster, and reconnect from the last cursor."""

from __future__ import annotations

import argparse
import time
from collections.abc import Iterator, Mapping
from datetime import datetime

from skep.api.errors import SkepError, Unavailable
from skep.api.types.monitoring.cluster_events import BOOKMARK, GAP, KEEPALIVE_S, ClusterEvent
from skep.client.command import Command
from skep.client.connection.api_client import ApiClient, connect
from skep.client.filters import add_filter_flag, group_filters
from skep.client.output.formats import add_format_flags, print_stream_item
from skep.client.output.terminal import print_warning
from skep.client.times import parse_since
from skep.client.waiting import is_transient, parse_seconds

_PATH = "/cluster/event-stream"
_IDLE_TIMEOUT_S = 6 * KEEPALIVE_S
_RECONNECT_DELAY_S = 0.5
# A container's other attributes are its labels, which only --format shows.
_CONTAINER_ATTRIBUTES = ("image", "exitCode", "signal", "error", "oldName")


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    add_filter_flag(parser, "type, action, service, stack, node or label")
    start = parser.add_mutually_exclusive_group()
    start.add_argument(
        "--since",
        type=parse_since,
        metavar="TIME",
        help="start in the past: a duration such as 10m, a date and time, or a Unix time",
    )
    start.add_argument("--cursor", help="resume after the event with this cursor")
    parser.add_argument("--no-follow", action="store_true", help="print the history, and exit")
    parser.add_argument(
        "--reconnect-timeout",
        type=parse_seconds,
        default=120.0,
        metavar="DURATION",
        help="exit with 1 if a broken stream cannot be resumed for this long (default: 2m)",
    )
    add_format_flags(parser)


def _run(args: argparse.Namespace) -> None:
    for event in _read_events(connect(args), args):
        print_stream_item(args, event, _format_event(event))


def _read_events(api: ApiClient, args: argparse.Namespace) -> Iterator[ClusterEvent]:
    """Yield events until the stream is complete. Errors: SkepError."""
    query = {"filters": group_filters(args.filter), "follow": not args.no_follow}
    whole_history = "0" if args.no_follow and not args.cursor else None
    start = {"cursor": args.cursor, "since": args.since or whole_history}
    cursor, deadline_s = "", None
    while True:
        try:
            position: Mapping[str, object] = {"cursor": cursor} if cursor else start
            for event in api.stream(
                _PATH, ClusterEvent, query={**query, **position}, timeout_s=_IDLE_TIMEOUT_S
            ):
                cursor, deadline_s = event.Cursor, None
                if event.Type != BOOKMARK:
                    yield event
                elif event.Action == "end":
                    return
            raise Unavailable("the manager ended the stream")
        except SkepError as error:
            if not cursor:
                raise
            now_s = time.monotonic()
            if deadline_s is None:
                deadline_s = now_s + args.reconnect_timeout
                print_warning(f"{error.message}; reconnecting")
            if not is_transient(error) or now_s >= deadline_s:
                raise SkepError(f"{error.message}; resume with --cursor {cursor}") from error
        time.sleep(_RECONNECT_DELAY_S)


def _format_event(event: ClusterEvent) -> str:
    event_time = datetime.fromtimestamp(event.TimeNano / 1e9).astimezone()
    head = f"{event_time.isoformat(timespec='milliseconds')} {event.Node or '-'} {event.Type}"
    attributes = dict(event.Attributes)
    if event.Type == GAP:
        return f"{head} {event.Action}: {attributes['message']}"
    name = attributes.pop("name", "") or event.ID
    attributes.pop("container", None)
    if event.Type == "container":
        attributes = {key: attributes[key] for key in _CONTAINER_ATTRIBUTES if key in attributes}
    details = ", ".join(f"{key}={value}" for key, value in attributes.items())
    return f"{head} {event.Action} {name}" + (f" ({details})" if details else "")


EVENTS = Command(
    description="Print the events of the cluster's objects, tasks and containers, on all nodes. "
    "A broken stream is resumed without loss; a `gap` event reports any events that are missing.",
    examples=(
        "skep events --filter stack=shop",
        "skep events --since 10m --no-follow -f type=task -f action=failed",
        "skep events --format json  # each event has a cursor for --cursor",
    ),
    add_arguments=_add_arguments,
    run=_run,
)
