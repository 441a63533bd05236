"""In-memory state of overlay networks: members, services, peers and encryption.

A member is an endpoint on a network, on any node. A target is a member that receives the traffic
of a service.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias
from weakref import WeakValueDictionary

from msgspec import Struct
from msgspec.structs import replace

from engine.networks.core.dns import DnsEntry
from engine.networks.core.tunnels import VxlanTunnel
from engine.networks.record import OverlayRecord
from engine.networks.sandbox import SYSTEM_SANDBOXES
from engine.overlay.core.addressing import TunnelAddressing
from engine.overlay.core.balance import BalancerTable
from engine.overlay.core.discovery import filter_targets, targets_by_address, to_peer
from engine.overlay.core.esp import TunnelPath, XfrmConfig
from engine.overlay.core.mesh import MeshTable, Port
from engine.overlay.core.overlay import PeerTable
from engine.overlay.core.primaries import PrimaryChoice, RoleSample, follow_report
from engine.overlay.core.source_filter import SourceFilter
from engine.overlay.core.tunnel_filter import TunnelFilter
from engine.overlay.ports.gateway import NodeGateway
from engine.ports.cluster import Attachments, NoAttachments
from skep.api.types.monitoring.node_health import BrokenPath
from skep.api.types.networking.gateway import HttpRoute
from skep.api.types.networking.overlay import Member, OverlayKey, OverlayService, canary_side_id
from skep.api.types.networks import NetworkTaskInfo, ServiceInfo
from skep.process.notifier import Notifier

GroupKey: TypeAlias = tuple[str, str]
"""The ids of a network, and of a replication group on it."""


class EncryptionSpec(Struct, frozen=True):
    """The desired IPsec configuration.

    tunnels:  the (VNI, UDP port) of each encrypted tunnel.
    paths:    the (local address, peer address, UDP port) of each peer.
    keys:     the managers' keys, or None until they have been received.
    """

    tunnels: frozenset[tuple[int, int]]
    paths: frozenset[TunnelPath]
    keys: tuple[OverlayKey, ...] | None

    @property
    def vnis(self) -> set[int]:
        """The VXLAN ids of the tunnels."""
        return {vni for vni, _ in self.tunnels}

    @property
    def ports(self) -> set[int]:
        """The UDP ports of the tunnels. In practice, all tunnels use the same port."""
        return {port for _, port in self.tunnels}


@dataclass(slots=True)
class EncryptionState:
    """Encrypted networks by id, their keys, and the spec last applied to the kernel.

    inherited:  the previous daemon's security associations, used until the managers send the keys.
    on_use:     called before a network is encrypted, to start monitoring the IPsec state.
    """

    networks: dict[str, OverlayRecord] = field(default_factory=dict)
    keys: tuple[OverlayKey, ...] | None = None
    applied: EncryptionSpec | None = field(
        default_factory=lambda: EncryptionSpec(frozenset(), frozenset(), None)
    )
    inherited: XfrmConfig | None = None
    on_use: Callable[[], None] = lambda: None
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class FlowTarget(NamedTuple):
    """A conntrack destination: an address on a network.

    For traffic from the host to the target of a published port, `network_id` is "".
    """

    network_id: str
    address: str
    port: int = 0


class NetworkState:
    """Members and services of one network, from the managers' updates.

    `is_open` is set while the namespace exists, and `is_synced` once all services are known.
    The targets on nodes in `unreachable_addresses` are withdrawn from load balancing. `services`
    still includes these targets, but `get_usable_service` omits them.

    A member's `node_address` is the address to which this node sends, as `addressing` chooses it.
    """

    def __init__(self, tunnels: tuple[VxlanTunnel, ...], addressing: TunnelAddressing) -> None:
        self.tunnels = tunnels
        self.addressing = addressing
        self.has_stale_tunnels = False  # the kernel does not have the current addressing yet
        # By member id, the node address that the managers have sent, if the member has another.
        self._direct_addresses: dict[str, str] = {}
        self.peers = PeerTable(tunnels)
        self.members: dict[str, Member] = {}
        self.services: dict[str, OverlayService] = {}
        self.dns_entries: dict[str, dict[str, DnsEntry]] = {}
        self.source_filter: SourceFilter | None = None
        self.is_open = False
        self.is_synced = False
        self.version = 0  # incremented on each member or service change
        self.unreachable_addresses: frozenset[str] = frozenset()
        # For each service with withdrawn targets, a copy of the service that omits them.
        self.filtered_services: dict[str, OverlayService] = {}
        # For each replication group, by service id, the member that gets its connections.
        self.primaries: dict[str, PrimaryChoice] = {}

    def put_member(self, member_id: str, member: Member) -> None:
        """Store a member that the managers have sent."""
        direct = member.node_address
        address = self.addressing.choose_destination(member.node_id, direct)
        if address == direct:
            self._direct_addresses.pop(member_id, None)
        else:
            self._direct_addresses[member_id] = direct
            member = replace(member, node_address=address)
        self.members[member_id] = member

    def remove_member(self, member_id: str) -> None:
        """Remove a member, if it is known."""
        self.members.pop(member_id, None)
        self._direct_addresses.pop(member_id, None)

    def get_direct_address(self, member_id: str) -> str:
        """Return the address of a member's machine, outside WireGuard."""
        return self._direct_addresses.get(member_id, self.members[member_id].node_address)

    def map_direct_addresses(self) -> dict[str, str]:
        """Return the machines' addresses by node id; empty unless this node sends in WireGuard."""
        return {self.members[id_].node_id: direct for id_, direct in self._direct_addresses.items()}

    def set_addressing(self, addressing: TunnelAddressing, node_id: str) -> bool:
        """Choose the members' node addresses again; return whether the tunnels must change."""
        old, self.addressing = self.addressing, addressing
        if old == addressing:
            return False
        moved = {}
        for id_, member in list(self.members.items()):
            self.put_member(id_, replace(member, node_address=self.get_direct_address(id_)))
            if self.members[id_] != member:
                moved[id_] = to_peer(self.members[id_], node_id)
        self.peers.update(moved)
        if (old.phase, old.address) != (addressing.phase, addressing.address):
            return True
        # Without members, the kernel has the entries of the previous daemon, which must stay.
        return bool(moved) or (addressing.accepts_both and bool(self.members))

    def list_address_pairs(self, own_direct: str, node_id: str) -> set[tuple[str, str]]:
        """Return each (own address, peer's address) between which tunnel packets may travel."""
        addressing = self.addressing
        if not addressing.accepts_both:
            source = addressing.choose_source(own_direct)
            return {(source, peer) for peer in self.peers.nodes}
        nodes = {(m.node_id, self.get_direct_address(id_)) for id_, m in self.members.items()}
        return {
            pair
            for peer_id, direct in nodes
            if peer_id != node_id
            for pair in addressing.list_pairs(own_direct, peer_id, direct)
        }

    def get_usable_service(self, service_id: str) -> OverlayService | None:
        """Return a service with the targets that may get new connections from this node."""
        return self.filtered_services.get(service_id) or self.services.get(service_id)

    def filter_service(self, service: OverlayService) -> OverlayService:
        """Return a service without its unreachable targets, and without a group's standbys."""
        reachable = self.filter_unreachable(service)
        if (group := service.group) is None:
            return reachable
        choice = self.primaries.get(service.id) or follow_report(group)
        primary_id = choice.task_id if choice.is_open else ""
        return replace(service, targets=group.select_targets(reachable.targets, primary_id))

    def list_group_members(self, service_id: str = "") -> list[Member]:
        """Return the members of a replication group, or of all groups."""
        return [
            self.members[member_id]
            for id_ in self.primaries
            if service_id in ("", id_) and (group := self.services[id_].group)
            for member_id in group.member_ids
            if member_id in self.members
        ]

    def filter_unreachable(self, service: OverlayService) -> OverlayService:
        """Return a service without its unreachable targets; the same object if none is removed."""
        canary = self.services.get(canary_side_id(service.id))
        return filter_targets(
            service, self.members, self.unreachable_addresses, canary.targets if canary else ()
        )

    def list_withdrawn_addresses(self, nodes: Collection[str] | None = None) -> set[str]:
        """Return the addresses of withdrawn targets, limited to `nodes` if given."""
        members = (
            self.members.get(member_id)
            for service_id, usable in self.filtered_services.items()
            if usable.group is None
            for member_id in self.services[service_id].targets.keys() - usable.targets.keys()
        )
        return {
            address
            for member in members
            if member is not None and (nodes is None or member.node_address in nodes)
            for address in member.addresses
        }

    def targets_by_address(self) -> dict[str, Mapping[str, int]]:
        """Return the usable targets and their weights by virtual address, for all services."""
        return {
            address: targets
            for service in (self.services | self.filtered_services).values()
            for address, targets in targets_by_address(service, self.members).items()
        }


class OverlayState:
    """State that is rebuilt from the managers' updates at each startup. Not thread-safe."""

    def __init__(self) -> None:
        # This node's id, which distinguishes local members from remote members.
        self.node_id = ""
        self._networks: dict[str, NetworkState] = {}
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        # Serializes updates from the managers with updates triggered by path probes.
        self.update_lock = asyncio.Lock()
        # Set when networks, members or services change; the path probing loop clears it.
        self.changed = asyncio.Event()
        # The path MTU between nodes; 0 if no limit applies.
        self.link_mtu = 0
        self.addressing = TunnelAddressing()
        self.addressing_changed = Notifier()
        # The largest packet that fits WireGuard's paths to all peers; 0 while it is off.
        self.wireguard_mtu = 0
        self.encryption = EncryptionState()
        self.balancers: dict[str, BalancerTable] = {}
        # Sandboxes from the previous daemon run whose balancer tables have not been rebuilt yet.
        self.restored_container_ids: set[str] = set()
        # Containers whose addresses the managers allocate in advance: tasks and system sandboxes.
        self.preallocated_ids: set[str] = set(SYSTEM_SANDBOXES)
        self.attachments: Attachments = NoAttachments()
        # (container id, network id) of addresses that are reserved but not yet used by a sandbox.
        self.pending_grants: set[tuple[str, str]] = set()
        self.published: dict[str, OverlayService] = {}
        self.published_ports: set[Port] = set()
        self.host_mesh: MeshTable | None = None
        self.sandbox_mesh: MeshTable | None = None
        # The HTTP gateway is created lazily, when the node gets its first HTTP route.
        self.gateway: NodeGateway | None = None
        self.create_gateway: Callable[[], NodeGateway] | None = None
        self.tunnel_filter: TunnelFilter | None = None
        # The number of `age_flows` calls since a target left its service (retired) or the network
        # (deleted). See `flows.py`.
        self.retired_ages: dict[FlowTarget, int] = {}
        self.deleted_ages: dict[FlowTarget, int] = {}
        # The number of `reset_zero_weight_connections` calls until a target with weight 0 is reset.
        self.zero_weight_ticks_left: dict[FlowTarget, int] = {}
        # The roles of this node's members of replication groups, by task id, as the agent probes.
        self.local_roles: dict[str, RoleSample] = {}
        # The previous daemon's choices, until their groups are known again.
        self.saved_primaries: dict[GroupKey, PrimaryChoice] = {}
        self.groups_changed = Notifier()
        # Path probe results, and a callback that probes on demand. See `engine/paths/report.py`.
        self.broken_paths: tuple[BrokenPath, ...] = ()
        self.broken_paths_changed = Notifier()
        self.silent_node_ids: set[str] = set()
        self.probe_paths: Callable[[], Awaitable[None]] | None = None

    @property
    def has_peers(self) -> bool:
        """Whether another node has a member on any network."""
        return any(net_state.peers.has_nodes for net_state in self._networks.values())

    @property
    def has_groups(self) -> bool:
        """Whether any network has a replication group."""
        return any(net_state.primaries for net_state in self._networks.values())

    def notify_routes_changed(self, net_state: NetworkState) -> None:
        """Record that a network's members or services have changed."""
        net_state.version += 1
        self.changed.set()

    def get_or_create(self, network_id: str, tunnels: tuple[VxlanTunnel, ...]) -> NetworkState:
        """Return the state of a network; create it if it is unknown or its tunnels changed."""
        net_state = self._networks.get(network_id)
        if net_state is None or net_state.tunnels != tunnels:
            net_state = self._networks[network_id] = NetworkState(tunnels, self.addressing)
        return net_state

    def find(self, network_id: str) -> NetworkState | None:
        """Return the state of a network, None if it is unknown."""
        return self._networks.get(network_id)

    def has_route(self, service_id: str) -> bool:
        """Return whether a service has an HTTP route on any network of this node."""
        services = (net_state.services.get(service_id) for net_state in self._networks.values())
        return any(service is not None and service.http is not None for service in services)

    def iter_routes(self) -> Iterator[HttpRoute]:
        """Yield the HTTP routes of all networks."""
        for network in self._networks.values():
            yield from filter(None, (service.http for service in network.services.values()))

    def cancel_expiry(self, targets: Iterable[FlowTarget]) -> None:
        """Cancel the pending deletion of flows to targets that are back in service."""
        for target in targets:
            self.retired_ages.pop(target, None)
            self.deleted_ages.pop(target, None)

    def cancel_flow_deletion(self, network_id: str, addresses: Iterable[str]) -> None:
        """Cancel the pending deletion of flows to addresses that were assigned to a new member."""
        for address in addresses:
            self.deleted_ages.pop(FlowTarget(network_id, address), None)

    def forget(self, network_id: str) -> None:
        """Drop the state of a network, if any."""
        self._networks.pop(network_id, None)
        self.changed.set()
        self.zero_weight_ticks_left = {
            target: ticks
            for target, ticks in self.zero_weight_ticks_left.items()
            if target.network_id != network_id
        }
        targets = *self.retired_ages, *self.deleted_ages
        self.cancel_expiry([target for target in targets if target.network_id == network_id])

    def lock(self, network_id: str) -> asyncio.Lock:
        """Return the lock that serializes changes to a network's kernel state."""
        return self._locks.setdefault(network_id, asyncio.Lock())


def describe_services(state: OverlayState, network_id: str) -> dict[str, ServiceInfo]:
    """Return a network's services by name, each with the tasks that may receive its traffic."""
    net_state = state.find(network_id)
    if net_state is None:
        return {}
    members = net_state.members
    return {
        service.names[0]: ServiceInfo(
            VIP=next(iter(service.addresses), ""),
            Ports=[
                f"Target: {port.TargetPort}, Publish: {port.PublishedPort}"
                for port in state.published.get(service.id, service).ports
            ],
            Tasks=[_describe_task(net_state, key) for key in service.targets if key in members],
        )
        for service in net_state.services.values()
        if service.names
    }


def _describe_task(net_state: NetworkState, member_id: str) -> NetworkTaskInfo:
    member = net_state.members[member_id]
    return NetworkTaskInfo(
        Name=next(iter(member.names), member.id),
        EndpointID=member.id,
        EndpointIP=next(iter(member.addresses), ""),
        Info={"Host IP": net_state.get_direct_address(member_id)},
    )
