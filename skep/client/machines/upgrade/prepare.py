"""Reach and check all nodes, and choose their packages, before any node changes."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TypeVar

from skep.api.errors import Conflict, InvalidArgument, SkepError
from skep.api.types.nodes import Node, has_engine
from skep.client.connection.api_client import ApiClient
from skep.client.machines.connections import Connector
from skep.client.machines.core.destination import Destination
from skep.client.machines.locate import find_destination
from skep.client.machines.machine import Machine, run_in_parallel
from skep.client.machines.packages.files import Package
from skep.client.machines.packages.finder import PackageFinder
from skep.client.machines.packages.install import unstage_package
from skep.client.machines.upgrade.core.claim import Claim, read_claim
from skep.client.machines.upgrade.core.cluster import (
    Cluster,
    get_name,
    get_version,
    is_ready,
    resolve_node,
)
from skep.client.machines.upgrade.core.order import find_quorum_risk, list_faults
from skep.client.machines.upgrade.core.survey import (
    Survey,
    choose_destination,
    find_downgrade,
    find_install_obstacle,
    list_blockers,
)
from skep.client.machines.upgrade.managers import Managers
from skep.client.machines.upgrade.node import run_check, survey_node

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Request:
    """The user's choices. `context` is the destination of the context, if that uses ssh."""

    destinations: Mapping[str, Destination] = field(default_factory=dict)
    ssh_user: str = ""
    skipped: Sequence[str] = ()
    context: Destination | None = None


@dataclass(frozen=True, slots=True)
class Host:
    """A node with its machine."""

    node: Node
    machine: Machine
    survey: Survey


@dataclass(frozen=True, slots=True)
class Fleet:
    """The cluster, and its hosts by node id. Nodes without a host stay as they are."""

    managers: Managers
    cluster: Cluster
    claim: Claim | None
    hosts: Mapping[str, Host]
    skipped_ids: frozenset[str]

    def list_manager_machines(self) -> list[Machine]:
        """Return the machines that may serve a package: a worker must not supply the managers."""
        return [host.machine for host in self.hosts.values() if host.node.ManagerStatus]


@dataclass(frozen=True, slots=True)
class Plan:
    """The package for each node that needs one, by node id. `version` is the new version."""

    fleet: Fleet
    version: str
    packages: Mapping[str, Package]


class NotReady(Conflict):
    """Obstacles keep the upgrade from beginning."""

    def __init__(self, obstacles: Sequence[str]) -> None:
        lines = (obstacle.replace("\n", "\n    ") for obstacle in obstacles)
        listing = "".join(f"  {line}\n" for line in lines)
        super().__init__(f"no node was changed:\n{listing}--skip NODE leaves a node as it is.")


def open_fleet(api: ApiClient, connector: Connector, request: Request) -> Fleet:
    """Log in to all nodes, and check their identities. Errors: NotReady, InvalidArgument."""
    nodes = api.get("/nodes", list[Node])
    skipped_ids = frozenset(resolve_node(nodes, ref).ID for ref in request.skipped)
    named = {resolve_node(nodes, ref).ID: value for ref, value in request.destinations.items()}
    context_id = api.get("/cluster/status", dict[str, object])["NodeID"] if request.context else ""

    def open_host(node: Node) -> Host:
        context = request.context if context_id == node.ID else None
        destination = named.get(node.ID) or choose_destination(
            node, find_destination(node), request.ssh_user, context
        )
        if destination is None:
            raise InvalidArgument(
                f"its destination is unknown: add --ssh-user USER, or {get_name(node)}=USER@HOST"
            )
        machine = connector.open(destination)
        return Host(node, machine, survey_node(machine, node.ID))

    wanted = [node for node in nodes if node.ID not in skipped_ids and has_engine(node.Description)]
    hosts = run_on_nodes(open_host, wanted)
    # Root's requests pass any access policy, so these managers show all nodes and services.
    apis = [host.machine.api for host in hosts.values() if host.node.ManagerStatus]
    managers = Managers(apis or [api])
    claim = read_claim(managers.fetch_spec())
    return Fleet(managers, managers.fetch_cluster(), claim, hosts, skipped_ids)


def run_on_nodes(function: Callable[[Node], T], nodes: Sequence[Node]) -> dict[str, T]:
    """Call a function for all nodes at once; return its results by node id. Errors: NotReady."""
    results, obstacles = {}, []
    for node, result in zip(nodes, run_in_parallel(function, nodes), strict=True):
        if isinstance(result, SkepError):
            obstacles.append(f"{get_name(node)}: {result.message}")
        else:
            results[node.ID] = result
    if obstacles:
        raise NotReady(obstacles)
    return results


def make_plan(fleet: Fleet, finder: PackageFinder) -> Plan:
    """Choose the packages, and check the nodes and the cluster. Errors: NotReady, SkepError."""
    version = finder.find_newest_version()
    obstacles, packages = [], {}
    for node in fleet.cluster.nodes:
        match _plan_node(fleet, node, finder, version):
            case str(obstacle):
                obstacles.append(f"{get_name(node)}: {obstacle}")
            case Package() as package:
                packages[node.ID] = package
    if obstacles := obstacles + _list_cluster_obstacles(fleet, packages):
        raise NotReady(obstacles)
    return Plan(fleet, version, packages)


def _plan_node(
    fleet: Fleet, node: Node, finder: PackageFinder, version: str
) -> Package | str | None:
    """Return a node's package, or its obstacle, or None if it stays as it is."""
    host = fleet.hosts.get(node.ID)
    daemon = host.survey.daemon if host else None
    running = daemon.build.version if daemon else get_version(node)
    if (refusal := find_downgrade(running, version)) or node.ID in fleet.skipped_ids:
        return refusal
    if host is None:
        return None if running == version else _describe_missing_host(node)
    obstacle = find_install_obstacle(host.survey)
    if obstacle and not host.survey.has_package:
        return None if running == version else obstacle  # it may have been upgraded by hand
    if (build := finder.predict_newest_build()) and host.survey.runs(build):
        return None  # no download is needed to tell
    package = finder.find_newest(host.machine, host.survey.platform)
    return None if host.survey.runs(package.info.build) else obstacle or package


def _describe_missing_host(node: Node) -> str:
    if has_engine(node.Description):
        return "it has just joined, or your access policy hides it: use an administrator's context"
    return "it is a standalone manager: skip it, and upgrade it afterwards as you installed it"


def _list_cluster_obstacles(fleet: Fleet, packages: Mapping[str, Package]) -> list[str]:
    cluster = fleet.cluster
    claimed = cluster.find_node(fleet.claim.node_id) if fleet.claim else None
    if claimed is not None and claimed.ID not in fleet.hosts and is_ready(claimed):
        return [f"{get_name(claimed)} is in the middle of an upgrade, so it cannot be skipped"]
    if not packages:
        return []
    obstacles = [*list_faults(cluster, {*fleet.skipped_ids, claimed.ID if claimed else ""})]
    # A claimed node is repaired whatever its absence has caused; the others wait for their turn.
    if claimed is None:
        risks = (find_quorum_risk(cluster, fleet.hosts[node_id].node) for node_id in packages)
        obstacles += filter(None, risks)
        obstacles += (f"{change}: wait until it finishes" for change in cluster.changes)
    return obstacles


def check_nodes(plan: Plan) -> dict[str, str]:
    """Run the new version's check on all nodes; return its output by node. Errors: NotReady."""

    def check(node: Node) -> str:
        result = run_check(plan.fleet.hosts[node.ID].machine, plan.packages[node.ID])
        if result.exit_code:
            reasons = list_blockers(result.stdout) or result.stderr.strip().splitlines()[-5:]
            raise Conflict("\n".join(reasons) or f"the check exited with {result.exit_code}")
        return result.stdout

    return run_on_nodes(check, [plan.fleet.hosts[node_id].node for node_id in plan.packages])


def remove_packages(plan: Plan) -> None:
    """Remove the copies of the packages from the nodes, when the upgrade does not begin."""

    def remove(node_id: str) -> None:
        with suppress(SkepError):
            unstage_package(plan.fleet.hosts[node_id].machine, plan.packages[node_id])

    run_in_parallel(remove, plan.packages)
