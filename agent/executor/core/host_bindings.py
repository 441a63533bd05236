"""Bind a task's host-mode ports to the addresses that the label `skep.publish.address` allows."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_network

from msgspec.structs import replace

from agent.host.core.addresses import Address
from skep.api.errors import InvalidArgument
from skep.api.labels.publish_address import get_subnets
from skep.api.labels.table.networks import PUBLISH_ADDRESS, Subnet
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.cluster_networks import PublishMode
from skep.api.types.networks import PortBinding

Bindings = dict[str, list[PortBinding] | None]


def build_port_bindings(task: AssignedTask) -> Bindings:
    """Return the bindings of a task's host-mode ports. `HostIp` may be an unresolved subnet."""
    bindings: Bindings = {}
    for port in task.Ports:
        if port.PublishMode == PublishMode.HOST:
            target = f"{port.TargetPort}/{port.Protocol or 'tcp'}"
            subnets = get_subnets(task.ServiceLabels, port, task.Ports)
            binding = PortBinding(HostPort=str(port.PublishedPort or ""))
            added = (
                [binding]
                if subnets is None
                else [replace(binding, HostIp=_to_host_ip(subnet)) for subnet in subnets]
            )
            bindings[target] = [*(bindings.get(target) or ()), *added]
    return bindings


def has_subnets(bindings: Mapping[str, list[PortBinding] | None]) -> bool:
    """Return whether any binding has a subnet as its `HostIp`; see `resolve_subnets`."""
    return any("/" in binding.HostIp for entries in bindings.values() for binding in entries or ())


def resolve_subnets(
    bindings: Mapping[str, list[PortBinding] | None], addresses: Sequence[Address]
) -> Bindings:
    """Expand each binding to a subnet into one binding per node address in that subnet.

    Errors:  InvalidArgument if none of the node's addresses matches the bindings of a port.
    """
    resolved: Bindings = {}
    for target, entries in bindings.items():
        resolved[target] = [
            replace(binding, HostIp=address)
            for binding in entries or ()
            for address in _select_addresses(binding.HostIp, addresses)
        ]
        if entries and not resolved[target]:
            subnets = ", ".join(binding.HostIp for binding in entries)
            raise InvalidArgument(
                f"cannot publish the port {target}: this node has no address in {subnets} "
                f"(label {PUBLISH_ADDRESS})"
            )
    return resolved


def _to_host_ip(subnet: Subnet) -> str:
    is_address = subnet.prefixlen in (0, subnet.max_prefixlen)
    return str(subnet.network_address if is_address else subnet)


def _select_addresses(host_ip: str, addresses: Sequence[Address]) -> Iterable[str]:
    if "/" not in host_ip:
        return [host_ip]
    subnet = ip_network(host_ip)
    return dict.fromkeys(str(address) for address in addresses if address in subnet)
