"""`skep node`: drain nodes for maintenance, and return them to service.

A *hazard* is a warning that the drain will cause downtime or put data at risk.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Mapping

from msgspec.structs import replace

from skep.api.errors import InvalidArgument, PermissionDenied, Unsupported
from skep.api.reasons.errors import ErrorReason
from skep.api.types.auth.access import AccessDecision
from skep.api.types.cluster.drain_plans import DrainAction, DrainMove, DrainPlan
from skep.api.types.cluster.machines import REMOVING_LABEL
from skep.api.types.data.volume_operations import MoveRequest, VolumeOperationStatus
from skep.api.types.nodes import DrainRequest, DrainState, DrainStatus, Node, NodeAvailability
from skep.client.command import Command
from skep.client.commands.volumes.move import start_moves
from skep.client.commands.volumes.operations import follow_operations
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path, connect
from skep.client.exit_codes import ExitCode
from skep.client.output.hazards import print_hazards
from skep.client.output.progress import Progress
from skep.client.output.tables import format_table
from skep.client.output.terminal import print_error, print_lines, print_warning
from skep.client.waiting import add_timeout_flag, parse_seconds, wait

_SUMMARIES: Mapping[str, str] = {
    DrainState.MOVING: "draining",
    DrainState.STOPPING: "draining",
    DrainState.COMPLETE: "drained",
    DrainState.FORCED: "drained by force at the deadline",
}
_ACTIONS: Mapping[str, str] = {
    DrainAction.START_FIRST: "starts there first",
    DrainAction.STOP_FIRST: "stops first",
    DrainAction.WAIT: "is down",
    DrainAction.NO_NODE: "is down",
    DrainAction.FINISH: "finishes",
    DrainAction.STOP: "stops",
}


def _add_nodes_argument(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("nodes", nargs="+", metavar="NODE", help="a node's host name or id")


def _add_drain_arguments(parser: argparse.ArgumentParser) -> None:
    _add_nodes_argument(parser)
    parser.add_argument(
        "--deadline",
        type=lambda text: 0.0 if text in ("0", "0s") else parse_seconds(text),
        metavar="DURATION",
        help="stop all remaining tasks after this time, which starts after the moves of "
        "--move-data; 0 stops them at once (default: 5m)",
    )
    parser.add_argument(
        "--move-data",
        action="store_true",
        help="first move the nodes' volumes to other nodes, as `skep volume move` does",
    )
    parser.add_argument(
        "--dry-run", action="store_true", help="show the warnings and the moves, and change nothing"
    )
    parser.add_argument("-d", "--detach", action="store_true", help="do not wait for the drain")
    parser.add_argument("-q", "--quiet", action="store_true", help="print only warnings")
    add_timeout_flag(parser)


def _find_nodes(api: ApiClient, refs: list[str]) -> dict[str, Node]:
    """Resolve all node references up front, so that a typo fails before any node is changed."""
    return {ref: api.get(api_path("nodes", ref), Node) for ref in refs}


def _drain(args: argparse.Namespace) -> int:
    api = connect(args)
    nodes = _find_nodes(api, args.nodes)
    request = DrainRequest(Deadline=None if args.deadline is None else round(args.deadline * 1e9))
    if args.move_data:
        if args.detach:
            raise InvalidArgument("--move-data cannot be detached: the drain follows the moves")
        check_may_drain(api)
    # The plan comes first, since the leader starts the drain as soon as the moves have ended.
    plan = (_fetch_plan if args.dry_run else _try_fetch_plan)(api, nodes, request)
    node_ids = [node.ID for node in nodes.values()]
    move_request = MoveRequest(FromNodes=node_ids, DryRun=args.dry_run, Drain=request)
    moves = start_moves(args, api, move_request) if args.move_data else []
    plan = plan and _omit_moved_services(plan, moves)
    if args.dry_run:
        return _show_plan(plan, is_quiet=args.quiet)
    print_hazards(() if plan is None else plan.Hazards)
    if moves and (exit_code := _follow_moves(args, api, moves)) != ExitCode.OK:
        return exit_code
    # After moves, only a cluster with older managers still needs these requests.
    for name, node in nodes.items():
        status = start_drain(api, node, request)
        if args.detach and not args.quiet:
            print_lines([f"{name}: {_SUMMARIES.get(status.State, status.State)}"])
    if args.detach:
        return ExitCode.OK
    return wait_for_drains(args, api, nodes)


def wait_for_drains(
    args: argparse.Namespace, api: ApiClient, nodes: Mapping[str, Node]
) -> ExitCode:
    """Show the progress of the drains of nodes, which are given by name, until all have ended."""

    def poll(progress: Progress) -> ExitCode | None:
        statuses = {
            name: api.get(api_path("nodes", node.ID, "drain"), DrainStatus)
            for name, node in nodes.items()
        }
        exit_code = _get_exit_code([*statuses.values()])
        if exit_code is not None and any(status.PendingTasks for status in statuses.values()):
            progress.update()  # the result names the tasks that are down, even if they were shown
        progress.update(*(line for item in statuses.items() for line in _format_status(*item)))
        return exit_code

    return wait(args, poll, on_timeout="the drain continues")


def _follow_moves(
    args: argparse.Namespace, api: ApiClient, moves: list[VolumeOperationStatus]
) -> ExitCode:
    """Wait for the moves. They precede the drain, whose deadline would interrupt a copy."""
    exit_code = follow_operations(args, api, moves)
    if exit_code == ExitCode.OK:
        return exit_code
    if exit_code != ExitCode.FAILED and moves[0].Drains:
        print_error(f"{args.prog}: the drain follows if all moves complete")
    else:
        print_error(f"{args.prog}: no node was drained: run the command again to go on")
    return exit_code


def check_may_drain(api: ApiClient) -> None:
    """Refuse a user who could move volumes, but not drain their node. Errors: PermissionDenied."""
    try:
        decision = api.get(
            "/access/can-i", AccessDecision, query={"verb": "update", "kind": "node"}
        )
    except ErrorResponse as error:
        if error.http_status != 404:  # a release without this route has no access policy
            raise
        return
    if not decision.IsAllowed:
        raise PermissionDenied(decision.Reason)


def _omit_moved_services(plan: DrainPlan, moves: list[VolumeOperationStatus]) -> DrainPlan:
    """Return a plan without the services that will have left with their volumes."""
    names = {name for move in moves for name in move.Services}
    return replace(
        plan,
        Hazards=[h for h in plan.Hazards if h.Object.removeprefix("service ") not in names],
        Moves=[move for move in plan.Moves if move.Name.rpartition(".")[0] not in names],
    )


def _fetch_plan(
    api: ApiClient, nodes: Mapping[str, Node], request: DrainRequest
) -> DrainPlan | None:
    """Return the combined drain plan for the nodes, or None if the manager is too old."""
    ids = [node.ID for node in nodes.values()]
    query = {"with": ids[1:], "deadline": request.Deadline}
    try:
        return api.get(api_path("nodes", ids[0], "drain", "plan"), DrainPlan, query=query)
    except ErrorResponse as error:
        if error.http_status != 404 or any(node_id in error.message for node_id in ids):
            raise
        return None


def _show_plan(plan: DrainPlan | None, *, is_quiet: bool) -> int:
    if plan is None:
        raise Unsupported("this manager is too old for `skep node drain --dry-run`: upgrade it")
    print_hazards(plan.Hazards)
    if not is_quiet:
        rows = [("STEP", "TASK", "FROM", "TO", "HOW"), *map(_format_move, plan.Moves)]
        print_lines(format_table(rows) if plan.Moves else ["No task has to move."])
        print_lines(
            f"The image {copy.Image} is in no registry: it is copied from {copy.From} first."
            for copy in plan.Copies
        )
    return ExitCode.OK


def _format_move(move: DrainMove) -> tuple[str, ...]:
    action_text = _ACTIONS.get(move.Action, move.Action) + (
        " at the deadline" if move.IsForced else ""
    )
    action_text += f": {move.Reason}" if move.Reason else ""
    return str(move.Step), move.Name, move.From, move.To or "-", action_text


def _try_fetch_plan(
    api: ApiClient, nodes: Mapping[str, Node], request: DrainRequest
) -> DrainPlan | None:
    """Return the plan, if possible. A drain may be urgent, so it proceeds without one."""
    try:
        return _fetch_plan(api, nodes, request)
    except ErrorResponse as error:
        if error.http_status >= 500:  # a 4xx error is reported by the drain request itself
            print_warning(f"the drain's warnings are unknown: {error.message}")
        return None


def start_drain(api: ApiClient, node: Node, request: DrainRequest) -> DrainStatus:
    """Start a drain, or give one in progress the request's deadline."""
    try:
        return api.post(api_path("nodes", node.ID, "drain"), DrainStatus, body=request)
    except ErrorResponse as error:
        if error.http_status != 404 or ErrorReason.NO_SUCH_NODE in error.reasons:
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
    yield from (f"  {task.Name}: {task.Reason}" for task in (*status.Tasks, *status.Images))
    yield from (f"  {task_name}: stopped at the deadline" for task_name in status.ForcedTasks)
    yield from (f"  {task.Name} is not running: {task.Reason}" for task in status.PendingTasks)
    if has_ended and status.WaitingServices:
        yield (
            f"  down until `skep node activate {name}`, or `skep node drain --move-data {name}`: "
            + ", ".join(status.WaitingServices)
        )


def _get_exit_code(statuses: list[DrainStatus]) -> ExitCode | None:
    states = {status.State for status in statuses}
    if states & {DrainState.MOVING, DrainState.STOPPING}:
        return None
    if states - {DrainState.COMPLETE, DrainState.FORCED}:
        return ExitCode.FAILED
    if DrainState.FORCED in states:
        return ExitCode.FORCED
    return ExitCode.HALTED if any(status.WaitingServices for status in statuses) else ExitCode.OK


def _activate(args: argparse.Namespace) -> None:
    api = connect(args)
    for name, node in _find_nodes(api, args.nodes).items():
        labels = {key: text for key, text in node.Spec.Labels.items() if key != REMOVING_LABEL}
        api.call(
            "POST",
            api_path("nodes", node.ID, "update"),
            query={"version": node.Version.Index},
            body=replace(node.Spec, Availability=NodeAvailability.ACTIVE.value, Labels=labels),
        )
        print_lines([f"{name}: active"])


DRAIN = Command(
    description="Move the tasks of nodes to other nodes, and wait until the nodes are empty. The "
    "drain's warnings are printed first. For a node that is already being drained, wait for that "
    "drain. Exit with 6 if the deadline stopped tasks, with 3 if a service is left waiting for the "
    "node that has its volume, and with 1 if a drain was cancelled.",
    examples=(
        "skep node drain worker1 --dry-run",
        "skep node drain worker1",
        "skep node drain worker1 --move-data  # the node will not come back",
        "skep node drain worker1 worker2 --deadline 30m --detach",
        "skep node drain worker1 --deadline 0  # stop the remaining tasks now",
    ),
    add_arguments=_add_drain_arguments,
    run=_drain,
)
ACTIVATE = Command(
    description="Make drained or paused nodes schedulable again. This cancels a running drain.",
    examples=("skep node activate worker1",),
    add_arguments=_add_nodes_argument,
    run=_activate,
)
