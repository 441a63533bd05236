"""`skep node`: drain nodes for maintenance, and return them to service."""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Mapping

from msgspec.structs import replace

from api.errors import Unsupported
from api.types.nodes import DrainRequest, DrainState, DrainStatus, Node, NodeAvailability
from client.command import Command
from client.connection.api_client import ApiClient, ErrorResponse, api_path, connect
from client.exit_codes import ExitCode
from client.output.progress import Progress
from client.output.terminal import print_lines
from client.waiting import add_timeout_flag, parse_seconds, wait

_SUMMARIES: Mapping[str, str] = {
    DrainState.MOVING: "draining",
    DrainState.STOPPING: "draining",
    DrainState.COMPLETE: "drained",
    DrainState.FORCED: "drained by force at the deadline",
}


def _add_nodes_argument(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("nodes", nargs="+", metavar="NODE", help="a node's host name or id")


def _add_drain_arguments(parser: argparse.ArgumentParser) -> None:
    _add_nodes_argument(parser)
    parser.add_argument(
        "--deadline",
        type=lambda text: 0.0 if text in ("0", "0s") else parse_seconds(text),
        metavar="DURATION",
        help="stop all remaining tasks after this time; 0 stops them now (default: 5m)",
    )
    parser.add_argument("-d", "--detach", action="store_true", help="do not wait for the drain")
    parser.add_argument("-q", "--quiet", action="store_true", help="print no progress")
    add_timeout_flag(parser)


def _find_nodes(api: ApiClient, refs: list[str]) -> dict[str, Node]:
    """Look up all nodes by the user's names first, so that a mistyped name changes nothing."""
    return {ref: api.get(api_path("nodes", ref), Node) for ref in refs}


def _drain(args: argparse.Namespace) -> int:
    api = connect(args)
    nodes = _find_nodes(api, args.nodes)
    request = DrainRequest(Deadline=None if args.deadline is None else round(args.deadline * 1e9))
    for name, node in nodes.items():
        status = _start_drain(api, node, request)
        if args.detach and not args.quiet:
            print_lines([f"{name}: {_SUMMARIES.get(status.State, status.State)}"])
    if args.detach:
        return ExitCode.OK

    def poll(progress: Progress) -> ExitCode | None:
        statuses = {
            name: api.get(api_path("nodes", node.ID, "drain"), DrainStatus)
            for name, node in nodes.items()
        }
        progress.update(*(line for item in statuses.items() for line in _format_status(*item)))
        return _get_result({status.State for status in statuses.values()})

    return wait(args, poll, on_timeout="the drain continues")


def _start_drain(api: ApiClient, node: Node, request: DrainRequest) -> DrainStatus:
    try:
        return api.post(api_path("nodes", node.ID, "drain"), DrainStatus, body=request)
    except ErrorResponse as error:
        if error.http_status != 404 or node.ID in error.message:
            raise
        raise Unsupported(
            "this manager is too old for `skep node drain`: upgrade it, or use "
            "`docker node update --availability drain`"
        ) from error


def _format_status(name: str, status: DrainStatus) -> Iterator[str]:
    summary = _SUMMARIES.get(status.State, "the drain was cancelled")
    has_ended = status.State in (DrainState.COMPLETE, DrainState.FORCED)
    has_message = has_ended or (status.State == DrainState.STOPPING and not status.Tasks)
    yield f"{name}: {summary}; {status.Message}" if has_message else f"{name}: {summary}"
    yield from (f"  {task.Name}: {task.Reason}" for task in status.Tasks)
    yield from (f"  {task_name}: stopped at the deadline" for task_name in status.ForcedTasks)
    yield from (f"  {task.Name} is not running: {task.Reason}" for task in status.PendingTasks)


def _get_result(states: set[str]) -> ExitCode | None:
    if states & {DrainState.MOVING, DrainState.STOPPING}:
        return None
    if states - {DrainState.COMPLETE, DrainState.FORCED}:
        return ExitCode.FAILED
    return ExitCode.FORCED if DrainState.FORCED in states else ExitCode.OK


def _activate(args: argparse.Namespace) -> int:
    api = connect(args)
    for name, node in _find_nodes(api, args.nodes).items():
        api.call(
            "POST",
            api_path("nodes", node.ID, "update"),
            query={"version": node.Version.Index},
            body=replace(node.Spec, Availability=NodeAvailability.ACTIVE.value),
        )
        print_lines([f"{name}: active"])
    return ExitCode.OK


DRAIN = Command(
    description="Move the tasks of nodes to other nodes, and wait until the nodes are empty. For a "
    "node that is already being drained, wait for that drain. Exit with 6 if the deadline stopped "
    "tasks, and with 1 if a drain was cancelled.",
    examples=(
        "skep node drain worker1",
        "skep node drain worker1 worker2 --deadline 30m --detach",
        "skep node drain worker1 --deadline 0  # stop the remaining tasks now",
    ),
    add_arguments=_add_drain_arguments,
    run=_drain,
)
ACTIVATE = Command(
    description="Let drained or paused nodes get tasks again. This cancels a running drain.",
    examples=("skep node activate worker1",),
    add_arguments=_add_nodes_argument,
    run=_activate,
)
