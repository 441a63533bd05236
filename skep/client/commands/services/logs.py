"""`skep service logs`: the logs of a service's tasks, or of one task."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator
from http import HTTPStatus
from typing import TypeVar

from skep.api.errors import NotFound
from skep.api.ids import short_id
from skep.api.reasons.errors import ErrorReason
from skep.api.types.monitoring.logs import StackLogLine
from skep.api.types.services import Service
from skep.api.types.tasks import Task, TaskSpec
from skep.client.command import Command, UsageError
from skep.client.commands.stacks.logs import add_log_flags, get_log_query, read_lines, strip_colors
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path, connect
from skep.client.output.formats import print_stream_item
from skep.client.output.terminal import print_lines
from skep.client.running.streams import copy_output

T = TypeVar("T")


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("target", metavar="SERVICE", help="a service's name or id, or a task's id")
    add_log_flags(parser)
    parser.add_argument("--no-task-ids", action="store_true", help="leave out the tasks' ids")
    parser.add_argument("--no-trunc", action="store_true", help="show the tasks' whole ids")
    parser.add_argument(
        "--raw", action="store_true", help="print the output byte for byte, without task names"
    )
    parser.add_argument(
        "--details", action="store_true", help="with --raw, also print each line's attributes"
    )


def _show_logs(args: argparse.Namespace) -> None:
    if args.raw and args.format:
        raise UsageError("--raw cannot be combined with --format")
    if args.details and not args.raw:
        raise UsageError("--details needs --raw")
    if args.raw and (args.grep or args.until or args.task or args.kept):
        raise UsageError("--raw cannot be combined with --grep, --until, --task or --kept")
    if args.raw and args.tail_per == "service":
        raise UsageError("--raw cannot be combined with --tail-per service")
    api = connect(args)
    target = _find_target(api, args.target)
    is_kept = args.kept is not False and not args.raw
    if target is None and not (is_kept and args.target):
        raise NotFound(f"no such task or service: {args.target}")
    if target is not None and args.raw:
        _copy_raw(api, args, target)
        return
    for line in _read_target(api, args, target):
        if args.format:
            print_stream_item(args, line, "")
        else:
            stream = sys.stderr if line.Stream == "stderr" else sys.stdout
            print_lines([_format_line(args, line)], stream)


def _read_target(
    api: ApiClient, args: argparse.Namespace, target: Service | Task | None
) -> Iterator[StackLogLine]:
    """Yield the lines of a service or task, or of a name that only the nodes still know."""
    is_kept = args.kept is not False
    if isinstance(target, Service):
        path = api_path("services", target.ID, "log-lines")
        yield from read_lines(api, args, path, kept=is_kept)
        return
    ref = args.target if target is None else target.ID
    if target is not None and _fetch(api, "services", target.ServiceID, Service) is not None:
        path = api_path("services", target.ServiceID, "log-lines")
        yield from read_lines(api, args, path, kept=is_kept, task=ref)
        return
    try:
        yield from read_lines(api, args, api_path("cluster", "kept-logs", ref, "lines"))
    except ErrorResponse as error:
        # A manager before 0.4.0 lacks the route, and says so in other words.
        if error.http_status != HTTPStatus.NOT_FOUND or ErrorReason.NO_SUCH_TASK in error.reasons:
            raise
        raise NotFound(f"no such task or service: {args.target}") from error


def _find_target(api: ApiClient, ref: str) -> Service | Task | None:
    service = _fetch(api, "services", ref, Service) if ref else None
    return service or (_fetch(api, "tasks", ref, Task) if ref else None)


def _fetch(api: ApiClient, kind: str, ref: str, object_type: type[T]) -> T | None:
    try:
        return api.get(api_path(kind, ref), object_type)
    except ErrorResponse as error:
        if error.http_status != HTTPStatus.NOT_FOUND:
            raise
        return None


def _format_line(args: argparse.Namespace, line: StackLogLine) -> str:
    task_id = line.TaskID if args.no_trunc else short_id(line.TaskID)
    slot = f"{line.Task}.0" if line.Task == line.Service else line.Task  # of a global service
    name = slot if args.no_task_ids else f"{slot}.{task_id}"
    text = f"{name}@{line.Node}    | {strip_colors(line.Text)}"
    return f"{line.Time} {text}" if args.timestamps else text


def _copy_raw(api: ApiClient, args: argparse.Namespace, target: Service | Task) -> None:
    spec: TaskSpec = target.Spec if isinstance(target, Task) else target.Spec.TaskTemplate
    path = api_path("tasks" if isinstance(target, Task) else "services", target.ID, "logs")
    query = get_log_query(args) | {"timestamps": args.timestamps, "details": args.details}
    with api.open(
        "GET", path, query=query | {"stdout": 1, "stderr": 1}, timeout_s=None
    ) as response:
        copy_output(
            response.read1, is_raw=spec.ContainerSpec is not None and spec.ContainerSpec.TTY
        )


LOGS = Command(
    description="Print the logs of a service's tasks chronologically, each line with its task and "
    "node. The service or task may have been removed. The tasks' standard error goes to the "
    "standard error. Exit with 1 if a node's lines are missing, or the stream breaks.",
    examples=("skep service logs -f --tail 10 shop_web", "skep service logs --raw --since 10m db"),
    add_arguments=_add_arguments,
    run=_show_logs,
)
