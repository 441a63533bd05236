"""`skep node rm`: empty nodes, remove them from the cluster, and leave their machines clean."""

from __future__ import annotations

import argparse
from collections.abc import Mapping, Sequence
from functools import partial
from http import HTTPStatus

from msgspec.structs import replace

from skep.api.errors import Conflict, SkepError
from skep.api.types.cluster.machines import REMOVING_LABEL
from skep.api.types.data.volume_operations import MoveRequest
from skep.api.types.nodes import DrainRequest, DrainStatus, Node, NodeRole, NodeState
from skep.client.command import Command
from skep.client.commands.nodes.drain import check_may_drain, start_drain, wait_for_drains
from skep.client.commands.volumes.move import start_moves
from skep.client.commands.volumes.operations import follow_operations
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path, connect
from skep.client.exit_codes import ExitCode
from skep.client.machines.connections import SshConnections, add_ssh_flags
from skep.client.machines.core.removal import check_emptied, plan_removal
from skep.client.machines.core.removal_state import (
    ClusterState,
    RemovalOptions,
    Target,
    is_manager,
    is_reachable_manager,
)
from skep.client.machines.local_data import read_local_data
from skep.client.machines.machine import Machine
from skep.client.machines.plan import add_plan_flags, confirm_plan, print_plan, print_step
from skep.client.machines.record import delete_record
from skep.client.machines.removal_cluster import (
    NO_DEADLINE_NS,
    add_proofs,
    fetch_claims,
    fetch_images,
    list_drainable_ids,
    survey_cluster,
)
from skep.client.machines.removal_context import move_context, plan_context_move
from skep.client.machines.removal_targets import TargetFinder
from skep.client.machines.uninstall import clean_machine, leave_swarm
from skep.client.output.progress import Progress
from skep.client.output.terminal import print_error, print_lines, print_warnings
from skep.client.waiting import add_timeout_flag, wait


class _Stopped(Exception):
    """A step has failed, or its time has run out."""

    def __init__(self, exit_code: ExitCode) -> None:
        self.exit_code = exit_code


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "nodes", nargs="+", metavar="NODE", help="a node's host name or id, or USER@HOST"
    )
    parser.add_argument(
        "--force",
        action="store_true",
        help="continue even if a node or its machine does not answer, or services will stay down",
    )
    parser.add_argument(
        "--delete-data",
        action="store_true",
        help="also delete the containers, volumes and images that no other node has",
    )
    parser.add_argument(
        "--no-ssh", action="store_true", help="change only the cluster, and not the machines"
    )
    add_plan_flags(parser)
    add_ssh_flags(parser)
    add_timeout_flag(parser, "wait at most this long for each move, drain or demotion")
    parser.set_defaults(quiet=False, detach=False)


def _run(args: argparse.Namespace) -> ExitCode:
    api = connect(args)
    with SshConnections(args.sudo_password_file) as connections:
        connector = None if args.no_ssh else connections
        finder = TargetFinder(api, connector)
        targets = finder.find_all(args.nodes)
        leaving_ids = {target.node.ID for target in targets if target.node}
        cluster = survey_cluster(api, finder.nodes, targets) if leaving_ids else ClusterState()
        options = RemovalOptions(force=args.force, delete_data=args.delete_data)
        plan = plan_removal(_predict_proofs(api, targets, cluster), cluster, options)
        context = None
        if leaving_ids and not plan.ends_cluster and not plan.problems:
            context = plan_context_move(args, api, connector, cluster.nodes, leaving_ids)
        if context is not None:
            print_plan(context.describe())
        print_plan(plan.steps)
        print_warnings(plan.warnings)
        if plan.problems:
            raise Conflict("\n  ".join(["nothing was changed:", *plan.problems]))
        if not confirm_plan(args):
            return ExitCode.OK
        api.close()  # over ssh, an idle connection is a process of Skep on its machine
        if context is not None:
            api = move_context(context)
        cluster_api = None if plan.ends_cluster else api
        return _carry_out(args, cluster_api, targets, cluster, finder.machines)


def _carry_out(
    args: argparse.Namespace,
    api: ApiClient | None,
    targets: list[Target],
    cluster: ClusterState,
    machines: Mapping[str, Machine],
) -> ExitCode:
    """Take all steps of the plan. `api` is None if the cluster ends."""
    try:
        if api is not None:
            targets = _empty_nodes(args, api, targets, cluster, machines)
            _demote_managers(args, api, targets)
        for target in targets:
            _remove(args, api, target, machines)
    except _Stopped as stop:
        print_error(f"{args.prog}: stopped before the end: run the command again to go on")
        return stop.exit_code
    except SkepError as error:
        raise SkepError(f"{error.message}\nRun the command again to go on.") from error
    if api is None:
        print_lines(["The cluster has ended. `docker context rm` removes its context."])
    return ExitCode.OK


def _predict_proofs(api: ApiClient, targets: list[Target], cluster: ClusterState) -> list[Target]:
    """Return the targets as they will be after the moves, and the drain's copies of images."""
    if not list_drainable_ids(targets):
        return targets
    images = fetch_images(api)
    for image in images if len(cluster.nodes) > 1 else ():
        if image.Services or image.Rollbacks:
            image.Nodes.append("the node that gets a copy")
    return add_proofs(api, targets, images, cluster.moves)


def _empty_nodes(
    args: argparse.Namespace,
    api: ApiClient,
    targets: list[Target],
    cluster: ClusterState,
    machines: Mapping[str, Machine],
) -> list[Target]:
    """Move the volumes, and drain the nodes; return the targets with the proofs of their copies."""
    nodes = [target.node for target in targets if target.node and target.can_drain]
    if not nodes:
        return targets
    check_may_drain(api)
    for node in nodes:
        _check(wait(args, partial(_mark_removing, api, node.ID), on_timeout="the node stays"))
    drain = DrainRequest(Deadline=None if args.force else NO_DEADLINE_NS)
    if not cluster.move_error:  # otherwise the user has forced the removal without the moves
        request = MoveRequest(FromNodes=[node.ID for node in nodes], Drain=drain)
        moves = start_moves(args, api, request)
        _check(follow_operations(args, api, moves))
    for node in nodes:
        start_drain(api, node, drain)
    # Host names need not be unique.
    by_name = {node.Description.Hostname: node for node in nodes}
    by_name = by_name if len(by_name) == len(nodes) else {node.ID: node for node in nodes}
    if (exit_code := wait_for_drains(args, api, by_name)) not in (ExitCode.FORCED, ExitCode.HALTED):
        _check(exit_code)
    images = fetch_images(api)
    if not args.force:
        drains = [api.get(api_path("nodes", node.ID, "drain"), DrainStatus) for node in nodes]
        if problems := check_emptied(targets, drains, fetch_claims(api), images):
            raise Conflict("\n  ".join(["the nodes are drained, but stay:", *problems]))
    return add_proofs(api, [_read_data_again(target, machines) for target in targets], images)


def _mark_removing(api: ApiClient, node_id: str, _progress: Progress) -> ExitCode:
    """Label a node, so that `skep status` names the removal if this command is interrupted."""
    node = api.get(api_path("nodes", node_id), Node)
    spec = replace(node.Spec, Labels={**node.Spec.Labels, REMOVING_LABEL: "true"})
    path = api_path("nodes", node_id, "update")
    api.call("POST", path, query={"version": node.Version.Index}, body=spec)
    return ExitCode.OK


def _read_data_again(target: Target, machines: Mapping[str, Machine]) -> Target:
    if target.machine is None or target.machine.data is None:
        return target
    data = read_local_data(machines[target.machine.destination])
    return replace(target, machine=replace(target.machine, data=data))


def _demote_managers(args: argparse.Namespace, api: ApiClient, targets: Sequence[Target]) -> None:
    """Demote one manager after the other. The absent ones go first, which eases the quorum."""
    managers = [target.node for target in targets if target.node and is_manager(target.node)]
    for node in sorted(managers, key=is_reachable_manager):
        print_step(node.Description.Hostname, "demoting it")
        _check(wait(args, partial(_demote, api, node.ID), on_timeout="the demotion continues"))


def _demote(api: ApiClient, node_id: str, _progress: Progress) -> ExitCode | None:
    node = api.get(api_path("nodes", node_id), Node)
    if node.Spec.Role == NodeRole.MANAGER:
        path, spec = api_path("nodes", node_id, "update"), replace(node.Spec, Role="worker")
        api.call("POST", path, query={"version": node.Version.Index}, body=spec)
    return None if is_manager(node) else ExitCode.OK


def _remove(
    args: argparse.Namespace, api: ApiClient | None, target: Target, machines: Mapping[str, Machine]
) -> None:
    """Clean a target's machine, and delete its node."""
    state, name = target.machine, target.name
    notes = [] if state else ["its machine is as it was: `skep node rm USER@HOST` cleans it"]
    if state is not None:
        machine = machines[state.destination]
        if state.is_member:
            assert state.data is not None  # its daemon has reported the membership
            print_step(name, "leaving the swarm")
            leave_swarm(machine, state.data, target.departure, ends_cluster=api is None)
        print_step(name, "cleaning the machine")
        notes = clean_machine(machine, state, target.departure, should_delete_data=args.delete_data)
    if api is not None and target.node is not None:
        _check(wait(args, partial(_delete, api, target.node.ID), on_timeout="the node stays"))
    if state is not None:
        delete_record(machines[state.destination])
    for text in (*notes, "removed"):
        print_step(name, text)


def _delete(api: ApiClient, node_id: str, _progress: Progress) -> ExitCode:
    try:
        # The managers may not have noticed yet that the node has left. The audit log shows `force`.
        is_down = api.get(api_path("nodes", node_id), Node).Status.State == NodeState.DOWN
        api.call("DELETE", api_path("nodes", node_id), query={} if is_down else {"force": 1})
    except ErrorResponse as error:
        if error.http_status != HTTPStatus.NOT_FOUND:
            raise
    return ExitCode.OK


def _check(exit_code: ExitCode) -> None:
    if exit_code != ExitCode.OK:
        raise _Stopped(exit_code)


RM = Command(
    description="Remove nodes for good: move their volumes, drain them, demote managers, and undo "
    "through ssh what `skep node add` has done to their machines. The plan comes first. Data that "
    "no other node has stays on the machine, and is named. If a service would stay down, nothing "
    "is changed.\n\n"
    "After an interruption, run the command again. Name a machine as USER@HOST if its node has no "
    "label skep.ssh, or is no longer in the cluster.",
    examples=(
        "skep node rm node3 --dry-run",
        "skep node rm node3 node4",
        "skep node rm admin@203.0.113.7",
        "skep node rm node3 --force  # the machine is gone",
    ),
    add_arguments=_add_arguments,
    run=_run,
)
