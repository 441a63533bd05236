"""The changes that a machine still needs, and their lines in the plan."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from skep.api.labels.table.cluster import SSH_DESTINATION
from skep.api.types.nodes import NodeRole
from skep.client.machines.core.facts import Facts, list_missing_wireguard_packages
from skep.client.machines.core.firewall import format_rule
from skep.client.machines.core.record import FirewallRule
from skep.client.machines.setup.core.addresses import explain_address
from skep.client.machines.setup.core.hosts import Cluster, Host
from skep.client.machines.setup.core.plan import Placement

DOCKER_RELAY_FILE: Final = "/usr/local/bin/docker"


def needs_package(host: Host) -> bool:
    """Return whether Skep's package is missing. A node that runs without it keeps its Skep."""
    return not host.facts.skep_version and not host.is_in_swarm


def list_extra_packages(cluster: Cluster, facts: Facts) -> list[str]:
    """Return the distribution's packages that a machine lacks for its cluster's WireGuard."""
    return list_missing_wireguard_packages(facts) if cluster.has_wireguard else []


def needs_docker_group(host: Host) -> bool:
    """Return whether the user who logs in cannot open the daemon's socket."""
    return host.login.user != "root" and host.login.user not in host.facts.docker_group


def needs_docker_relay(host: Host) -> bool:
    """Return whether the machine lacks the `docker` command that an ssh context runs."""
    return "docker" not in host.facts.programs


def describe_installation(cluster: Cluster, host: Host, package: str) -> Iterator[str]:
    """Yield the lines for packages and the service. `package` describes Skep's."""
    if needs_package(host):
        yield f"install {package}, with its dependencies, and start its service"
    elif not host.facts.is_daemon_running:
        yield "start Skep's service"
    if extras := list_extra_packages(cluster, host.facts):
        yield f"install {' and '.join(extras)}"


def describe_rules(rules: Sequence[FirewallRule]) -> Iterator[str]:
    """Yield the lines for firewall rules."""
    yield from (f"open {rule.port} in the firewall: {format_rule(rule)}" for rule in rules)
    if any(rule.needs_unit for rule in rules):
        yield "add the unit skep-firewall.service, which restores these rules after a reboot"


def describe_unopened(rules: Mapping[str, Sequence[FirewallRule]]) -> Iterator[str]:
    """Yield a warning for each machine whose rules are not added."""
    for name, missing in rules.items():
        ports = ", ".join(dict.fromkeys(str(rule.port) for rule in missing))
        commands = "".join(f"\n  {format_rule(rule)}" for rule in missing)
        yield f"the firewall of {name} blocks {ports}. Use --open-firewall, or run there:{commands}"


def describe_join(cluster: Cluster, placement: Placement) -> Iterator[str]:
    """Yield the lines for a machine's membership."""
    host, node = placement.host, cluster.find_node(placement.host)
    reason = f": {placement.reason}" if placement.reason else ""
    if node is None:
        if cluster.has_stale_membership(host):
            yield "end the join that was interrupted"
        elif host.is_clone:
            yield "delete its copy of another node's identity, and keep its volumes as copies"
        address = explain_address(host, placement.ip) if placement.ip else ""
        yield f"join at {address}" if address else "join, and dial out to the other nodes"
        yield f"be a {placement.role}{reason}"
        return
    if cluster.is_unfinished(host):
        yield "finish the join that was interrupted"
    elif node.Spec.Labels.get(SSH_DESTINATION.name) != host.name:
        yield f"set the node's label {SSH_DESTINATION}={host.name}"
    if placement.role is NodeRole.MANAGER and node.Spec.Role != NodeRole.MANAGER:
        yield f"become a manager{reason}"


def describe_access(host: Host) -> Iterator[str]:
    """Yield the lines for the changes that a context needs on its machine."""
    if needs_docker_group(host):
        yield f"add {host.login.user} to the group docker, whose members control the machine"
    if needs_docker_relay(host):
        yield f"write {DOCKER_RELAY_FILE}, a script that lets your `docker` connect over ssh"
