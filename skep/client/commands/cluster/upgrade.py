"""`skep cluster upgrade`: show the plan of an upgrade, back the cluster up, and carry it out."""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path

from skep.api.compatibility import get_newest_level
from skep.api.errors import SkepError, Unavailable
from skep.api.labels.table.cluster import SSH_DESTINATION
from skep.api.types.nodes import Node
from skep.client.command import Command, UsageError
from skep.client.commands.cluster.backup import write_backup
from skep.client.connection.api_client import ApiClient, connect
from skep.client.core.backup_folder import format_backup_name
from skep.client.core.endpoint import DEFAULT_SOCKET
from skep.client.docker_config import get_config_dir
from skep.client.exit_codes import ExitCode
from skep.client.machines.connections import Connector, SshConnections, add_ssh_flags
from skep.client.machines.core.destination import Destination, parse_destination
from skep.client.machines.packages.finder import PackageFinder, add_package_flag
from skep.client.machines.plan import add_plan_flags, confirm_plan, print_plan
from skep.client.machines.upgrade import peer_port
from skep.client.machines.upgrade.core.claim import ClaimLost
from skep.client.machines.upgrade.core.cluster import get_name, get_version
from skep.client.machines.upgrade.core.order import sort_nodes
from skep.client.machines.upgrade.core.survey import merge_reports
from skep.client.machines.upgrade.node import download_dependencies
from skep.client.machines.upgrade.prepare import (
    Plan,
    Request,
    check_nodes,
    make_plan,
    open_fleet,
    remove_packages,
    run_on_nodes,
)
from skep.client.machines.upgrade.run import Halted, Upgrade
from skep.client.output.terminal import print_error, print_lines, print_warning
from skep.client.waiting import add_timeout_flag

_DEFAULT_TIMEOUT_S = 150.0  # less than the three heartbeats after which a node counts as down


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "destinations",
        nargs="*",
        metavar="NODE=USER@HOST",
        help=f"where ssh reaches a node (default: its label {SSH_DESTINATION})",
    )
    parser.add_argument(
        "--ssh-user",
        default="",
        metavar="USER",
        help="log in as this user; a node without a destination is reached at its address",
    )
    add_package_flag(parser)
    parser.add_argument(
        "--skip", action="append", default=[], metavar="NODE", help="leave this node as it is"
    )
    parser.add_argument(
        "--backup-dir",
        type=Path,
        metavar="DIR",
        help="the folder for the backup and its key (default: ~/.docker/skep-backups)",
    )
    parser.add_argument(
        "--open-firewall",
        action="store_true",
        help="open TCP port 2378 in the firewalls of nodes that come from 0.3.0 or earlier",
    )
    add_timeout_flag(
        parser, f"stop if a node is not back after this long (default: {_DEFAULT_TIMEOUT_S:g}s)"
    )
    add_plan_flags(parser)
    add_ssh_flags(parser)


def _upgrade(args: argparse.Namespace) -> ExitCode:
    api = connect(args)
    request = _parse_request(args, api)
    with SshConnections(args.sudo_password_file) as connector:
        fleet = open_fleet(_choose_api(api, connector, request), connector, request)
        with PackageFinder(args.package, fleet.list_manager_machines) as finder:
            print_lines([finder.describe_newest_version()])
            plan = make_plan(fleet, finder)
            if plan.packages or fleet.claim:
                if not _prepare(args, plan):
                    return ExitCode.OK
                if not _carry_out(args, plan):
                    return ExitCode.HALTED
    skipped = [get_name(node) for node in fleet.cluster.nodes if node.ID in fleet.skipped_ids]
    exceptions = f", except for {', '.join(skipped)}" if skipped else ""
    if not skipped and _has_new_level(plan):
        print_error(
            "The cluster and its stacks keep their earlier behaviour, without the new safeguards. "
            "`skep compatibility show` says how to switch them on."
        )
    print_lines([f"All nodes run Skep {plan.version}{exceptions}."])
    return ExitCode.OK


def _has_new_level(plan: Plan) -> bool:
    """Return whether a node has come from a release with an older compatibility level."""
    levels = (get_newest_level(get_version(node)) for node in plan.fleet.cluster.nodes)
    return any(level.is_below(get_newest_level(plan.version)) for level in levels)


def _parse_request(args: argparse.Namespace, api: ApiClient) -> Request:
    destinations = {}
    for text in args.destinations:
        ref, _, destination = text.partition("=")
        if not destination:
            raise UsageError("name a destination as NODE=USER@HOST, and the cluster with -H")
        destinations[ref] = parse_destination(destination)
    if args.ssh_user and parse_destination(f"{args.ssh_user}@host").user != args.ssh_user:
        raise UsageError("--ssh-user takes only the name of a user")
    endpoint = api.endpoint
    is_ssh = endpoint.scheme == "ssh" and endpoint.path in ("", DEFAULT_SOCKET)
    context = Destination(endpoint.host, endpoint.user, endpoint.port) if is_ssh else None
    return Request(destinations, args.ssh_user, args.skip, context)


def _choose_api(api: ApiClient, connector: Connector, request: Request) -> ApiClient:
    """Return the API that lists the nodes. Early releases have no relay for an ssh:// context."""
    return api if request.context is None else connector.open(request.context).api


def _prepare(args: argparse.Namespace, plan: Plan) -> bool:
    """Take all steps that leave the nodes as they are; return False after a dry run."""
    hosts, is_prepared = plan.fleet.hosts, False
    try:
        print_error(f"Checking the nodes with Skep {plan.version}")
        reports = check_nodes(plan)
        rules = peer_port.find_rules(plan)
        notes = [*_list_notes(args, plan), *peer_port.describe(plan, rules, args.open_firewall)]
        _print_plan(plan, notes, {get_name(hosts[key].node): x for key, x in reports.items()})
        if confirm_plan(args):
            run_on_nodes(
                lambda node: download_dependencies(hosts[node.ID].machine, plan.packages[node.ID]),
                [hosts[node_id].node for node_id in plan.packages],
            )
            _back_up(args, plan)
            if args.open_firewall:
                peer_port.open_port(plan, rules)
            is_prepared = True
    finally:
        if not is_prepared:
            remove_packages(plan)
    return is_prepared


def _print_plan(plan: Plan, notes: Sequence[str], reports: Mapping[str, str]) -> None:
    fleet = plan.fleet
    claimed_id = fleet.claim.node_id if fleet.claim else ""
    nodes = sort_nodes(fleet.cluster, {*plan.packages, claimed_id} & fleet.hosts.keys(), claimed_id)
    sections = {
        "Packages": [*dict.fromkeys(map(str, plan.packages.values()))],
        "Findings of `skep upgrade --check`": [*merge_reports(reports)],
        "Nodes, in this order": [_describe_node(plan, node) for node in nodes],
        "Cluster": notes,
    }
    print_plan({heading: lines for heading, lines in sections.items() if lines})


def _describe_node(plan: Plan, node: Node) -> str:
    host, package = plan.fleet.hosts[node.ID], plan.packages.get(node.ID)
    is_leader = plan.fleet.cluster.raft.LeaderID == node.ID
    role = "leader" if is_leader else "manager" if node.ManagerStatus else "worker"
    running = host.survey.daemon.build if host.survey.daemon else "a stopped daemon"
    step = f"from {running} to {package.info.build}" if package else "wait until it is back"
    if package and host.survey.extras:
        step += f"; install {', '.join(host.survey.extras)}"
    if package and host.survey.is_from_clone:
        step += "; the package's service replaces the daemon of its clone"
    return f"{get_name(node)} ({role}, {host.machine.destination}): {step}"


def _list_notes(args: argparse.Namespace, plan: Plan) -> Iterator[str]:
    fleet = plan.fleet
    if fleet.claim:
        yield "Continue an earlier upgrade. If that one is still running, it will stop."
    if _changes_managers(plan):
        yield f"Write a backup and its key to {_get_backup_dir(args)}."
        yield "Once the last manager has restarted, there may be no way back but this backup."
        if sum(member.IsVoter for member in fleet.cluster.raft.Members) < 3:
            yield "While a manager restarts, the cluster accepts no changes. Services continue."
    yield "Until the end, the tasks of a lost node are replaced only after three minutes."
    if any(SSH_DESTINATION.name not in host.node.Spec.Labels for host in fleet.hosts.values()):
        yield f"Keep each node's destination in its label {SSH_DESTINATION}."


def _changes_managers(plan: Plan) -> bool:
    return any(plan.fleet.hosts[node_id].node.ManagerStatus for node_id in plan.packages)


def _get_backup_dir(args: argparse.Namespace) -> Path:
    folder: Path = args.backup_dir or get_config_dir(args) / "skep-backups"
    return folder


def _back_up(args: argparse.Namespace, plan: Plan) -> None:
    if not _changes_managers(plan):
        return
    file = _get_backup_dir(args) / format_backup_name(datetime.now(UTC))
    key_file = file.with_suffix(".key")
    try:
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise Unavailable(f"cannot create {file.parent}: {error.strerror}") from error
    plan.fleet.managers.call(lambda api: write_backup(api, file, key_file))
    print_lines([f"Wrote {file} and {key_file.name}. Together they reveal every secret."])


def _carry_out(args: argparse.Namespace, plan: Plan) -> bool:
    upgrade = Upgrade(plan, args.timeout or _DEFAULT_TIMEOUT_S)
    try:
        upgrade.run()
    except (Halted, ClaimLost) as error:
        print_error(f"{args.prog}: {error.message}")
        return False
    except (KeyboardInterrupt, SkepError):
        print_warning(
            "the upgrade is incomplete, and any running installation continues. Run this command "
            "again to finish the upgrade and restore the heartbeat period"
        )
        raise
    upgrade.save_destinations()
    return True


UPGRADE = Command(
    description="Upgrade all nodes through ssh, one at a time, while their containers keep "
    "running. The new version first checks every node, and the cluster's state is backed up.\n\n"
    "The command stops with exit code 3 at the first node that does not come back. Run it again to "
    "continue.",
    examples=(
        "skep cluster upgrade",
        "skep cluster upgrade -H ssh://admin@node1 --ssh-user admin --dry-run",
        "skep cluster upgrade --package dist/ --yes",
    ),
    add_arguments=_add_arguments,
    run=_upgrade,
)
