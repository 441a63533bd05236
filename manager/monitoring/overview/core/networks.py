"""Findings about networks that are running out of addresses or overlap host networks."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Iterator
from typing import Final

from manager.allocator.core.addresses import describe_remedy, list_ipv4_capacities
from manager.allocator.core.allocation import holds_addresses
from manager.allocator.core.host_networks import iter_shadowed_networks
from manager.reporting.finding import FindingSubject, join_names
from manager.state.core.query import View
from manager.state.objects.network import Network
from manager.state.queries.node_status import is_up
from skep.api.subnet_choice import contains
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.wire_version import supported_version

_WARNING_RATIO: Final = 0.8


def check_addresses(view: View) -> Iterator[Finding]:
    """Report networks whose IPv4 addresses are all, or nearly all, in use."""
    counts = _count_non_task_addresses(view)
    for network in view.networks.scan():
        capacities = list_ipv4_capacities(network)
        # A cheap upper bound: it includes terminated tasks, but avoids visiting each task.
        upper_bound = counts[network.id] + view.tasks.count(network=network.id)
        if not capacities or upper_bound < _WARNING_RATIO * capacities[0]:
            continue
        if network.spec.Ingress and len(capacities) > 1:
            yield from _check_old_nodes(view, network)
        capacity = sum(capacities)
        if upper_bound < _WARNING_RATIO * capacity:
            continue
        used = counts[network.id] + sum(map(holds_addresses, view.tasks.by(network=network.id)))
        message = f"{used} of {capacity} addresses are in use: {describe_remedy(network)}"
        subject = FindingSubject("network", network.spec.Name)
        command = f"docker network inspect {shlex.quote(network.spec.Name)}"
        if used >= capacity:
            yield subject.report(Level.ERROR, "network-full", message, command)
        elif used >= _WARNING_RATIO * capacity:
            yield subject.report(Level.WARNING, "network-nearly-full", message, command)


def check_subnets(view: View) -> Iterator[Finding]:
    """Report overlay networks that overlap a node's host network."""
    pools = [pool for cluster in view.clusters for pool in cluster.address_pools]
    for overlap in iter_shadowed_networks(view.networks.scan(), view.nodes.scan(), pools):
        spec = overlap.network.spec
        covers_all_pools = all(contains(overlap.host_network, pool) for pool in pools)
        subnet_hint = (
            f"with a --subnet outside {overlap.host_network}"
            if covers_all_pools
            else "without --subnet"
        )
        page = '"Subnets" in docs/reference/addresses.md'
        yield FindingSubject("network", spec.Name).report(
            Level.WARNING,
            "subnet-overlaps",
            f"{overlap.describe()}: remove the network, and create it again {subnet_hint} ({page})",
            f"docker network inspect {shlex.quote(spec.Name)}",
        )


def _count_non_task_addresses(view: View) -> Counter[str]:
    """Count the node, gateway and service (VIP) addresses in use, by network id."""
    counts = Counter(
        attachment.network_id
        for node in view.nodes.scan()
        for attachment in (*node.networks, *node.gateway_networks)
    )
    for service in view.services.scan():
        if not service.is_removed:
            counts.update({vip.NetworkID for vip in service.endpoint.VirtualIPs})
    return counts


def _check_old_nodes(view: View, ingress: Network) -> Iterator[Finding]:
    """Report nodes whose release cannot route between the subnets of one network."""
    names = [
        node.display_name
        for node in view.nodes.scan()
        if is_up(node)
        and node.description.Engine.EngineVersion
        and supported_version(node.description) == 1
    ]
    if names:
        message = (
            "its first subnet is filling up, and older nodes cannot use published ports across "
            f"subnets: upgrade {join_names(names)}"
        )
        subject = FindingSubject("network", ingress.spec.Name)
        yield subject.report(Level.WARNING, "node-too-old", message, "skep node ls")
