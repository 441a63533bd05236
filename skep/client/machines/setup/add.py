"""Add machines to a cluster: check all of them, test their ports, plan, ask, join and promote."""

from __future__ import annotations

import argparse
from collections.abc import Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from skep.api.errors import SkepError
from skep.api.types.nodes import Node, NodeRole
from skep.client.connection.api_client import ApiClient
from skep.client.machines.connections import Connector
from skep.client.machines.core.destination import Destination
from skep.client.machines.core.firewall import Firewall
from skep.client.machines.core.package import Build
from skep.client.machines.firewall import add_rules, read_firewalls, remove_rules
from skep.client.machines.machine import Machine, run_in_parallel, run_on_all
from skep.client.machines.packages.files import Package
from skep.client.machines.packages.finder import PackageFinder, get_platform
from skep.client.machines.packages.install import read_installation
from skep.client.machines.plan import print_step
from skep.client.machines.setup.consent import agree_on_plan, raise_problems
from skep.client.machines.setup.core import steps
from skep.client.machines.setup.core.addresses import list_candidates
from skep.client.machines.setup.core.checks import find_problems, find_warnings
from skep.client.machines.setup.core.hosts import Cluster, Host
from skep.client.machines.setup.core.plan import Plan, Planner
from skep.client.machines.setup.core.roles import advise_on_managers, choose_managers
from skep.client.machines.setup.install import set_joining
from skep.client.machines.setup.join import join_cluster
from skep.client.machines.setup.nodes import promote_nodes, wait_for_manager, wait_for_node
from skep.client.machines.setup.probe import probe_paths
from skep.client.machines.setup.survey import open_all, open_managers, survey_cluster, survey_host
from skep.client.output.terminal import print_lines, print_warnings


class _Setup(Struct, frozen=True):
    """The cluster and the hosts, with the open machines of both by their names."""

    api: ApiClient
    cluster: Cluster
    hosts: Sequence[Host]
    machines: Mapping[str, Machine]


def add_nodes(
    args: argparse.Namespace,
    api: ApiClient,
    connector: Connector,
    addresses: Mapping[Destination, str],
) -> None:
    """Add machines, each with its --advertise-addr or "". Errors: SkepError if any has failed."""
    setup = _survey(api, connector, addresses)
    # Root on a worker could forge the package, and so take over a new manager.
    with PackageFinder(args.package, lambda: _list_manager_machines(setup)) as finder:
        packages = _find_packages(setup, finder)
        planner = _test_ports(setup, args.role)
        agreed = agree_on_plan(
            args,
            lambda may_open: replace(planner, may_open=may_open).plan(),
            lambda plan: _describe(setup.cluster, plan, packages),
        )
        if agreed is None:
            return
        plan, may_open = agreed
        if may_open and plan.rules:
            plan = _open_firewalls(setup, plan, args.role)
        results = run_in_parallel(
            lambda p: join_cluster(
                api,
                setup.cluster,
                setup.machines[p.host.name],
                p,
                packages.get(p.host.name),
                args.timeout,
            ),
            plan.placements,
        )
    names = (host.name for host in setup.hosts)
    node_ids = {n: id_ for n, id_ in zip(names, results, strict=True) if isinstance(id_, str)}
    failures = [result.message for result in results if isinstance(result, SkepError)]
    try:
        _finish(setup, plan, node_ids, args.timeout)
    except SkepError as error:
        failures.append(error.message)
    raise_problems(failures, "not all machines were added")


def _survey(api: ApiClient, connector: Connector, addresses: Mapping[Destination, str]) -> _Setup:
    cluster_id = survey_cluster(api).id
    print_lines([f"Checking the machines for the cluster {cluster_id} at {api.endpoint}"])
    machines = open_all(connector, [*addresses])
    hosts = run_on_all(lambda m: survey_host(m, addresses[m.destination]), machines)
    # An interrupted join may have ended meanwhile, so the nodes are read after the machines.
    cluster = survey_cluster(api)
    raise_problems(find_problems(cluster, hosts))
    for host in hosts:
        list_candidates(host)  # refuses an invalid --advertise-addr
        print_warnings(find_warnings(cluster, host))
    cluster, managers = open_managers(connector, api, cluster, hosts)
    return _Setup(api, cluster, hosts, managers | {str(m.destination): m for m in machines})


def _list_manager_machines(setup: _Setup) -> list[Machine]:
    names = [manager.name for manager in setup.cluster.managers]
    names += (host.name for host in setup.hosts if host.swarm.ControlAvailable)
    return [setup.machines[name] for name in names if name in setup.machines]


def _find_packages(setup: _Setup, finder: PackageFinder) -> dict[str, Package]:
    hosts = [host for host in setup.hosts if steps.needs_package(host)]
    wanted = Build(setup.cluster.version)
    for machine in _list_manager_machines(setup)[:1] if hosts else ():
        info = read_installation(machine).info
        wanted = info.build if info and info.build.version == wanted.version else wanted
    return {
        host.name: finder.find(setup.machines[host.name], get_platform(host.facts), wanted)
        for host in hosts
    }


def _test_ports(setup: _Setup, role: NodeRole | None) -> Planner:
    probes = probe_paths(setup.cluster, setup.hosts, setup.machines)
    return Planner(cluster=setup.cluster, hosts=setup.hosts, probes=probes, role=role)


def _describe(
    cluster: Cluster, plan: Plan, packages: Mapping[str, Package]
) -> dict[str, list[str]]:
    return {
        placement.host.name: [
            *steps.describe_installation(
                cluster, placement.host, str(packages.get(placement.host.name))
            ),
            *steps.describe_join(cluster, placement),
        ]
        for placement in plan.placements
    }


def _open_firewalls(setup: _Setup, plan: Plan, role: NodeRole | None) -> Plan:
    """Add the rules and test again; return the plan for the ports as they really are."""

    def reread(name: str) -> Sequence[Firewall]:
        return read_firewalls(setup.machines[name])

    run_on_all(lambda name: add_rules(setup.machines[name], plan.rules[name]), plan.rules)
    firewalls = dict(zip(plan.rules, run_on_all(reread, plan.rules), strict=True))
    managers = [
        replace(m, firewalls=firewalls.get(m.name, m.firewalls)) for m in setup.cluster.managers
    ]
    hosts = [replace(h, firewalls=firewalls.get(h.name, h.firewalls)) for h in setup.hosts]
    cluster = replace(setup.cluster, managers=managers)
    new_plan = _test_ports(replace(setup, cluster=cluster, hosts=hosts), role).plan()
    if new_plan.problems:
        run_on_all(lambda name: remove_rules(setup.machines[name], plan.rules[name]), plan.rules)
        raise_problems(new_plan.problems, "the new rules did not help, and were removed again")
    print_warnings(warning for warning in new_plan.warnings if warning not in plan.warnings)
    for old, new in zip(plan.placements, new_plan.placements, strict=True):
        if (old.role, old.ip) != (new.role, new.ip):
            lines = steps.describe_join(cluster, new)
            print_step(new.host.name, f"after a new test of the ports: {'; '.join(lines)}")
        if old.role is NodeRole.MANAGER and new.role is NodeRole.WORKER:
            needed = (*cluster.list_ports(new.role), *cluster.list_public_ports(new.role))
            rules = [rule for rule in plan.rules.get(new.host.name, ()) if rule.port not in needed]
            remove_rules(setup.machines[new.host.name], rules)
    return new_plan


def _finish(setup: _Setup, plan: Plan, node_ids: Mapping[str, str], timeout_s: float) -> None:
    """Promote the managers among the machines that have joined, and check all once more."""
    managers = {node.ID for node in setup.cluster.nodes if node.Spec.Role == NodeRole.MANAGER}
    planned = [p.host.name for p in plan.placements if p.role is NodeRole.MANAGER]
    joined = [name for name in planned if name in node_ids]
    pending = [name for name in joined if node_ids[name] not in managers]
    # After a failure, the others wait for the repeat rather than leave two managers.
    promoted = pending if joined == planned else choose_managers(len(managers), pending)
    for name in joined:
        if name not in pending:
            wait_for_manager(setup.api, name, node_ids[name], timeout_s)
    promote_nodes(setup.api, {name: node_ids[name] for name in promoted}, timeout_s)

    # The new nodes now count as each other's peers.
    cluster = replace(setup.cluster, nodes=setup.api.get("/nodes", list[Node]))

    def check(name: str) -> None:
        wait_for_node(setup.api, cluster, setup.machines[name], node_ids[name], timeout_s)
        if name in promoted or name not in pending:
            set_joining(setup.machines[name], "")

    run_on_all(check, node_ids)
    roles = {node.ID: node.Spec.Role for node in cluster.nodes}
    for host in filter(lambda host: host.name in node_ids, setup.hosts):
        former, role = setup.cluster.find_node(host), roles.get(node_ids[host.name])
        is_same = former and former.Spec.Role == role and not cluster.is_unfinished(host)
        print_lines([f"{host.facts.hostname} is {'already' if is_same else 'now'} a {role}."])
    if joined == planned:
        print_lines(advise_on_managers(cluster.nodes))
