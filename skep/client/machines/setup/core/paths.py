"""The network paths that a setup tests, and the results."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct

from skep.api.types.nodes import NodeRole
from skep.client.machines.core.facts import Port
from skep.client.machines.setup.core.addresses import list_candidates
from skep.client.machines.setup.core.hosts import Cluster, Host, Manager


class Path(Struct, frozen=True):
    """The way from one machine to a port at one address of another. Machines go by their names."""

    source: str
    target: str
    ip: str
    port: Port


class Probes(Struct, frozen=True):
    """The results of the tests.

    opened:  each path that works, with the source address that its target saw, or "".
    """

    opened: Mapping[Path, str] = {}
    closed: tuple[Path, ...] = ()

    def __or__(self, other: Probes) -> Probes:
        return Probes({**self.opened, **other.opened}, (*self.closed, *other.closed))

    def list_seen_ips(self, cluster: Cluster, source: str) -> list[str]:
        """Return the addresses from which the managers have seen a machine's packets come."""
        managers = {manager.name for manager in cluster.managers}
        return [
            seen_ip
            for path, seen_ip in self.opened.items()
            if path.source == source and path.target in managers and seen_ip
        ]

    def list_closed(self, target: str, ip: str, *ports: Port) -> list[Path]:
        """Return the paths to these ports at one address that do not work."""
        return [p for p in self.closed if (p.target, p.ip) == (target, ip) and p.port in ports]

    def list_opened(self, target: str, ip: str, *ports: Port) -> list[Path]:
        """Return the paths to these ports at one address that work."""
        return [p for p in self.opened if (p.target, p.ip) == (target, ip) and p.port in ports]


def list_manager_ports(cluster: Cluster, manager: Manager) -> tuple[Port, ...]:
    """Return the ports of a running manager that can be tested.

    Only a listener on its machine can answer UDP, and a node drops VXLAN from strangers.
    """
    ports = (manager.port, *cluster.node_ports)
    if manager.firewalls is None:
        return (manager.port,)
    return tuple(port for port in ports if port != cluster.vxlan_port)


def list_paths_to_managers(cluster: Cluster, hosts: Sequence[Host]) -> Iterator[Path]:
    """Yield the paths from each machine to each running manager."""
    for manager in cluster.managers:
        for port in list_manager_ports(cluster, manager):
            if port.protocol == "tcp" or ":" not in manager.ip:
                yield from (Path(host.name, manager.name, manager.ip, port) for host in hosts)


def list_paths_to_hosts(cluster: Cluster, hosts: Sequence[Host], known: Probes) -> Iterator[Path]:
    """Yield the paths to every possible address of each machine, from all that can send."""
    managers = [manager.name for manager in cluster.managers if manager.firewalls is not None]
    for host in hosts:
        sources = [*managers, *(other.name for other in hosts if other is not host)]
        ports = [
            port
            for port in cluster.list_ports(NodeRole.MANAGER)
            if not (host.is_in_swarm and port == cluster.vxlan_port)
        ]
        for ip in list_candidates(host, known.list_seen_ips(cluster, host.name)):
            if ":" not in ip:
                yield from (Path(name, host.name, ip, port) for name in sources for port in ports)
