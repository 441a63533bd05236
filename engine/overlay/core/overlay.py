"""Compute the MTU and the neighbour (ARP/NDP) and forwarding (FDB) entries of VXLAN devices.

The managers supply all entries, so the kernel never learns or floods: it sends a frame to the node
in the FDB entry, or drops it. Local endpoints have no entries, since they are ports of the bridge.

    neighbours   (vni, address) -> mac    the VXLAN device answers ARP and NDP as a proxy
    forwarding   (vni, mac) -> node       the remote tunnel endpoint (VTEP) for the frame
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from ipaddress import ip_address, ip_network
from typing import Final, TypeAlias, TypeVar

from msgspec import Struct

from engine.networks.core.tunnels import Key, VxlanTunnel
from engine.overlay.core.esp import OVERHEAD_BYTES as ESP_BYTES
from skep.api.addresses import get_ip_version
from skep.api.errors import Conflict, Unsupported

ENCRYPTED = "encrypted"  # the driver option that enables IPsec
OVERHEAD_BYTES = 50
"""Bytes that a tunnel adds to a packet: inner Ethernet, IPv4, UDP and VXLAN headers."""
_IPV6_EXTRA_BYTES = 20
_ETHERNET_MTU = 1500

Table: TypeAlias = Mapping[Key, str]

_MIN_IPV6_MTU: Final = 1280
# ESP pads its payload to a multiple of this size. `ESP_BYTES` does not include the padding.
_ESP_ALIGNMENT_BYTES: Final = 4

T = TypeVar("T", int, str)


class EncryptionUnavailable(Unsupported):
    """The node cannot set up IPsec. It never falls back to unencrypted traffic."""

    def __init__(self, network: str, reason: str) -> None:
        super().__init__(
            f"the network {network} is encrypted (--opt encrypted), but this node cannot encrypt: "
            f"{reason}; no traffic is sent unencrypted instead"
        )


class VniInUse(Conflict):
    """Another program's VXLAN device already uses the same VNI and UDP port."""

    def __init__(self, vni: int, port: int) -> None:
        super().__init__(
            f"the VXLAN id {vni} on UDP port {port} is in use by another device of this host, "
            "not created by Skep (see `ip -d link show type vxlan`): remove it, or create the "
            "network with another id (-o com.docker.network.driver.overlay.vxlanid_list)"
        )


class VxlanPortInUse(Conflict):
    """Another program uses the UDP port of the tunnels."""

    def __init__(self, port: int) -> None:
        super().__init__(
            f"UDP port {port}, which overlay networks need, is in use by another program of this "
            f"host (see `ss -lunp sport = :{port}`): stop it, or create the swarm with another "
            "port (--data-path-port)"
        )


def default_mtu(node: str, *, is_encrypted: bool, link_mtu: int = _ETHERNET_MTU) -> int:
    """Return the container MTU at which encapsulated packets fit into `link_mtu` bytes.

    `node` is this node's IP address, which the tunnels use as their source address.
    """
    overhead_bytes = OVERHEAD_BYTES + (_IPV6_EXTRA_BYTES if get_ip_version(node) == 6 else 0)
    return link_mtu - overhead_bytes - (ESP_BYTES if is_encrypted else 0)


class OverlayPeer(Struct, frozen=True):
    """An endpoint on another node. `node` is that node's IP address.

    The subnet of the endpoint's first address selects the tunnel.
    """

    addresses: tuple[str, ...]
    mac: str
    node: str


@dataclass(frozen=True, slots=True)
class KernelTables:
    """A set of neighbour and forwarding entries, either desired or read from the kernel."""

    neighbours: Table = field(default_factory=dict)
    forwarding: Table = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class TablesChange:
    """The changes from one set of tables to another.

    A neighbour entry must be deleted before its forwarding entry, and added after it.
    """

    neighbours: Table = field(default_factory=dict)
    forwarding: Table = field(default_factory=dict)
    removed_neighbours: tuple[Key, ...] = ()
    removed_forwarding: tuple[Key, ...] = ()

    def __bool__(self) -> bool:
        return bool(
            self.neighbours or self.forwarding or self.removed_neighbours or self.removed_forwarding
        )


def diff_tables(current: KernelTables, desired: KernelTables) -> TablesChange:
    """Return the changes that turn the current tables into the desired ones."""
    return TablesChange(
        neighbours=_changed_entries(current.neighbours, desired.neighbours),
        forwarding=_changed_entries(current.forwarding, desired.forwarding),
        removed_neighbours=tuple(
            key for key in current.neighbours if key not in desired.neighbours
        ),
        removed_forwarding=tuple(
            key for key in current.forwarding if key not in desired.forwarding
        ),
    )


class PeerTable:
    """The peers of one network, by endpoint id.

    Two peers may briefly claim the same address. The most recent claim wins; if that peer is
    removed, the address reverts to the earlier peer.
    """

    def __init__(self, tunnels: Iterable[VxlanTunnel]) -> None:
        self._tunnels = [(ip_network(tunnel.subnet), tunnel.vni) for tunnel in tunnels]
        self._peers: dict[str, OverlayPeer] = {}
        self._nodes: Counter[str] = Counter()
        self._neighbours: dict[Key, dict[str, str]] = {}
        self._forwarding: dict[Key, dict[str, str]] = {}

    @property
    def nodes(self) -> set[str]:
        """The addresses of other nodes with endpoints on the network."""
        return set(self._nodes)

    @property
    def has_nodes(self) -> bool:
        """Whether any other node has an endpoint on the network."""
        return bool(self._nodes)

    def find_node(self, mac: str) -> str:
        """Return the address of the node that hosts this MAC address, or "" if it is unknown."""
        entries = (self._forwarding.get((vni, mac)) for _, vni in self._tunnels)
        return next(map(_last_value, filter(None, entries)), "")

    def find_vni(self, address: str) -> int | None:
        """Return the VNI of the subnet that contains `address`, or None."""
        parsed = ip_address(address)
        return next((vni for subnet, vni in self._tunnels if parsed in subnet), None)

    def tables(self) -> KernelTables:
        """Return the complete kernel tables."""
        return self._build_tables(self._neighbours, self._forwarding)

    def update(self, peers: Mapping[str, OverlayPeer | None]) -> TablesChange:
        """Add or update peers (None removes a peer), and return the changes to the kernel tables.

        The cost is proportional to the number of changed peers. Peers outside the network's subnets
        are ignored.
        """
        affected = [entry for id_ in peers for entry in self._list_entries(self._peers.get(id_))]
        affected += [entry for peer in peers.values() for entry in self._list_entries(peer)]
        neighbours = [key for table, key, _ in affected if table is self._neighbours]
        forwarding = [key for table, key, _ in affected if table is self._forwarding]
        before = self._build_tables(neighbours, forwarding)
        for endpoint_id, peer in peers.items():
            self._replace_peer(endpoint_id, peer)
        return diff_tables(before, self._build_tables(neighbours, forwarding))

    def _replace_peer(self, endpoint_id: str, peer: OverlayPeer | None) -> None:
        old_peer = self._peers.pop(endpoint_id, None)
        for table, key, _ in self._list_entries(old_peer):
            values_by_endpoint = table[key]
            del values_by_endpoint[endpoint_id]
            if not values_by_endpoint:
                del table[key]
        for table, key, value in self._list_entries(peer):
            table.setdefault(key, {})[endpoint_id] = value
        if old_peer is not None:
            self._nodes[old_peer.node] -= 1
            if not self._nodes[old_peer.node]:
                del self._nodes[old_peer.node]
        if peer is not None:
            self._peers[endpoint_id] = peer
            self._nodes[peer.node] += 1

    def _list_entries(
        self, peer: OverlayPeer | None
    ) -> list[tuple[dict[Key, dict[str, str]], Key, str]]:
        """Return (table, key, value) for each forwarding and neighbour entry of a peer."""
        vni = self.find_vni(peer.addresses[0]) if peer is not None and peer.addresses else None
        if peer is None or vni is None:
            return []
        return [
            (self._forwarding, (vni, peer.mac), peer.node),
            *((self._neighbours, (vni, address), peer.mac) for address in peer.addresses),
        ]

    def _build_tables(self, neighbours: Iterable[Key], forwarding: Iterable[Key]) -> KernelTables:
        return KernelTables(
            _latest_claims(self._neighbours, neighbours),
            _latest_claims(self._forwarding, forwarding),
        )


def _latest_claims(claims: Mapping[Key, Mapping[str, str]], keys: Iterable[Key]) -> Table:
    return {key: _last_value(claims[key]) for key in keys if key in claims}


def _changed_entries(current: Table, desired: Table) -> Table:
    return {key: value for key, value in desired.items() if current.get(key) != value}


def _last_value(values_by_endpoint: Mapping[str, str]) -> str:
    return next(reversed(list(values_by_endpoint.values())))


def compute_inner_mtu(node_address: str, link_mtu: int, *, is_encrypted: bool) -> int:
    """Return the largest container MTU that fits into the link MTU after encapsulation.

    The *link MTU* is the smallest path MTU between any two nodes.
    """
    if is_encrypted:
        link_mtu -= link_mtu % _ESP_ALIGNMENT_BYTES
    return default_mtu(node_address, is_encrypted=is_encrypted, link_mtu=link_mtu)


def clamp_to_min_mtu(mtu: int, version: int) -> int:
    """Return `mtu`, increased to the IP version's minimum if needed. An MTU of 0 is unchanged."""
    return max(mtu, _MIN_IPV6_MTU) if mtu and version == 6 else mtu


def format_differences(
    desired: AbstractSet[T], actual: AbstractSet[T], prefix: str = ""
) -> list[str]:
    """Return one line for each missing entry, then one for each unexpected entry, sorted."""
    return [f"{prefix}{entry} is missing" for entry in sorted(desired - actual)] + [
        f"{prefix}{entry} is unexpected" for entry in sorted(actual - desired)
    ]
