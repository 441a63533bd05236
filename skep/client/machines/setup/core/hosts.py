"""The machines and the cluster, as a setup finds them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from msgspec import Struct

from skep.api.labels.table.api_port import TLS, TLS_PORT, TLS_WORKERS
from skep.api.labels.table.cluster import SSH_DESTINATION
from skep.api.labels.table.wireguard import WIREGUARD, WIREGUARD_PORT
from skep.api.reasons.errors import ErrorReason, parse_error_message
from skep.api.types.nodes import Node, NodeRole
from skep.api.types.swarm import LocalNodeState, SwarmInfo
from skep.client.machines.core.facts import Facts, Login, Port
from skep.client.machines.core.firewall import Firewall
from skep.client.machines.core.record import EMPTY_RECORD, Record

MANAGER_PORT: Final = Port(2377)
PEER_PORT: Final = Port(2378)
GATEWAY_PORTS: Final = (Port(80), Port(443))
NEW_CLUSTER: Final = "new"
"""The value of `Record.joining` while a machine creates a cluster."""


class Host(Struct, frozen=True, kw_only=True):
    """A machine that the user has named.

    name:       its ssh destination.
    swarm:      its daemon's membership; inactive without a daemon.
    advertise:  the address or interface that the user gave for it.
    """

    name: str
    facts: Facts
    login: Login = Login()
    firewalls: Sequence[Firewall] = ()
    record: Record = EMPTY_RECORD
    swarm: SwarmInfo = SwarmInfo()
    advertise: str = ""

    @property
    def is_in_swarm(self) -> bool:
        """Whether it is a node of any swarm, or is becoming one."""
        return self.swarm.LocalNodeState != LocalNodeState.INACTIVE

    @property
    def is_clone(self) -> bool:
        """Whether it is refused as the clone of a node, so that a join makes it a new one."""
        return ErrorReason.CLONE in parse_error_message(self.swarm.Error)


class Manager(Struct, frozen=True, kw_only=True):
    """A running manager of the cluster. `firewalls` is None if ssh does not reach its machine."""

    name: str
    node_id: str = ""
    ip: str
    port: Port = MANAGER_PORT
    firewalls: Sequence[Firewall] | None = None


class Cluster(Struct, frozen=True, kw_only=True):
    """The cluster that machines join, or the settings of a new one.

    clock_offset_s:  how far a manager's clock is ahead of the client's.
    """

    id: str = NEW_CLUSTER
    version: str = ""
    labels: Mapping[str, str] = {}
    data_path_port: int = 4789
    nodes: Sequence[Node] = ()
    managers: Sequence[Manager] = ()
    clock_offset_s: float = 0.0

    @property
    def has_wireguard(self) -> bool:
        """Whether traffic between the nodes goes through WireGuard."""
        return WIREGUARD.read(self.labels)

    @property
    def vxlan_port(self) -> Port:
        """The port of the overlay networks' tunnels."""
        return Port(self.data_path_port, "udp")

    @property
    def node_ports(self) -> tuple[Port, ...]:
        """The ports at which nodes reach each other."""
        if self.has_wireguard:
            return (Port(WIREGUARD_PORT.read(self.labels), "udp"),)
        return (PEER_PORT, self.vxlan_port)

    @property
    def manager_count(self) -> int:
        """The number of managers, including those that are down."""
        return sum(node.Spec.Role == NodeRole.MANAGER for node in self.nodes)

    def list_ports(self, role: NodeRole) -> tuple[Port, ...]:
        """Return the ports at which other nodes reach a node of this role."""
        return (MANAGER_PORT, *self.node_ports) if role is NodeRole.MANAGER else self.node_ports

    def list_public_ports(self, role: NodeRole) -> tuple[Port, ...]:
        """Return the ports at which users reach a node of this role."""
        serves_api = role is NodeRole.MANAGER or TLS_WORKERS.read(self.labels)
        if TLS.read(self.labels) and serves_api:
            return (*GATEWAY_PORTS, Port(TLS_PORT.read(self.labels)))
        return GATEWAY_PORTS

    def find_node(self, host: Host) -> Node | None:
        """Return the node that a machine is, if it belongs to this cluster."""
        return next((node for node in self.nodes if host.swarm.NodeID == node.ID), None)

    def is_unfinished(self, host: Host) -> bool:
        """Return whether an earlier command began to add a machine, and did not finish."""
        return host.record.joining == self.id

    def has_stale_membership(self, host: Host) -> bool:
        """Return whether an unfinished join has left a membership that the cluster lacks."""
        addresses = {peer.Addr for peer in host.swarm.RemoteManagers or ()}
        own = {node.ManagerStatus.Addr for node in self.nodes if node.ManagerStatus}
        is_ours = not host.swarm.NodeID or bool(own & addresses)
        is_unlisted = host.is_in_swarm and not host.is_clone and self.find_node(host) is None
        return self.is_unfinished(host) and is_unlisted and is_ours


def has_ssh_label(node: Node) -> bool:
    """Return whether a node's label names its machine."""
    return SSH_DESTINATION.is_set(node.Spec.Labels)
