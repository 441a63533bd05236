"""Interfaces to links, namespaces, the firewall, host port reservations and the DNS server.

Every call is atomic: if it raises or is cancelled, no work continues and no changes remain.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Collection, Mapping, Sequence, Set
from dataclasses import dataclass
from types import MappingProxyType
from typing import NamedTuple, Protocol

from msgspec import Struct

from engine.core.id_maps import IdMaps
from engine.networks.core.dns import Forward
from engine.networks.core.firewall import MasqueradedClients, NetworkRules, PortMapping
from skep.api.types.deploys.readiness import TcpListener

# Arguments: a packet, and whether it arrived over TCP.
QueryHandler = Callable[[bytes, bool], bytes | Forward | None]


class RepairResult(NamedTuple):
    """The result of repairing objects that other programs changed, listed by display name.

    failed:  the objects that are still damaged, each with the reason.
    """

    restored: Sequence[str] = ()
    failed: Mapping[str, str] = MappingProxyType({})


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkSpec:
    """The specification of a network interface (link) inside a container's namespace.

    name:              the interface name inside the namespace.
    kind:              "veth", "macvlan", "ipvlan" or "moved". A "moved" link is the host interface
                       `parent`, which is moved into the namespace and returned on removal.
    host_name, bridge: for a veth, the name of its host end and the bridge to attach that end to.
    bridge_namespace:  the path of the overlay namespace that contains the bridge, which forwards by
                       static FDB entries only; "" for a bridge on the host.
    parent, mode:      for macvlan and ipvlan, the parent interface and the mode.
    plugin:            for the kind "moved", the plugin that created the interface.
    mtu:               the link's MTU; 0 means the MTU of the parent interface.
    addresses:         the IP addresses in CIDR form. IPv6 is disabled if there is no IPv6 address.
    gateways:          the default gateways, without prefix length.
    onlink_subnets:    additional directly connected subnets, in CIDR form.
    routes:            pairs of a subnet and its next hop.
    is_isolated:       blocks traffic to other isolated ports of the bridge.
    group:             the interface group of the host end, 0 for none.
    sysctls:           pairs of (path under /proc/sys, value).
    """

    host_name: str
    bridge: str
    name: str
    mac: str
    mtu: int
    addresses: tuple[str, ...]
    gateways: tuple[str, ...] = ()
    is_isolated: bool = False
    group: int = 0
    kind: str = "veth"
    parent: str = ""
    mode: str = ""
    plugin: str = ""
    bridge_namespace: str = ""
    onlink_subnets: tuple[str, ...] = ()
    routes: tuple[tuple[str, str], ...] = ()
    sysctls: tuple[tuple[str, str], ...] = ()


class BridgeSpec(Struct, frozen=True, kw_only=True):
    """The specification of a bridge. `addresses` holds the host's addresses on it, in CIDR form."""

    name: str
    mac: str
    addresses: tuple[str, ...]
    mtu: int


class DefaultRoute(Struct, frozen=True, kw_only=True):
    """A default route: its interface and its gateway."""

    link: str
    gateway: str


class UserNamespace(Struct, frozen=True):
    """The user namespace that owns a network namespace.

    It is the existing namespace at `path` if that is set, or else a new one with the ID maps `ids`.

    Root in this user namespace can configure the network and mount /sys.
    """

    ids: IdMaps
    path: str = ""


class Links(Protocol):
    """Network namespaces, keyed by container id, and their links."""

    def namespace_path(self, key: str) -> str:
        """Return the path of a namespace's mount, whether it exists or not."""

    def user_namespace_path(self, key: str) -> str:
        """Return the path of the user namespace created with a network namespace, if any."""

    async def open_namespace(
        self, key: str, links: Sequence[LinkSpec], owner: UserNamespace | None = None
    ) -> None:
        """Create a namespace with loopback up and these links. Errors: Internal."""

    async def close_namespace(self, key: str, host_names: Sequence[str]) -> None:
        """Delete a namespace, if it exists, with its links and its user namespace.

        Waits until the kernel has removed the links.
        """

    async def list_listeners(self, namespace_path: str) -> list[TcpListener]:
        """Return the listening TCP sockets of a namespace ("" for the host). Errors: OSError."""
        ...

    async def connect_loopback(self, namespace_path: str, port: int) -> socket.socket:
        """Connect to a loopback TCP port in a namespace ("" means the host). Errors: OSError."""

    async def attach(self, key: str, link: LinkSpec) -> None:
        """Add a link to an existing namespace. Errors: Internal."""

    async def remove_link(self, key: str, link: LinkSpec) -> None:
        """Remove a link from a namespace, if the link exists. Errors: Internal."""

    async def set_route_mtu(
        self, key: str, link: str, mtus: Mapping[int, int], *, may_increase: bool
    ) -> None:
        """Set the MTU of a link's routes, by IP version; 0 means the link's MTU.

        Unless `may_increase` is set, a route's MTU is never increased. Errors: Internal.
        """

    async def set_default_routes(self, key: str, routes: Sequence[DefaultRoute]) -> None:
        """Replace a namespace's default routes with these, one per family. Errors: Internal."""

    async def route_by_source(self, key: str, routes: Mapping[str, DefaultRoute]) -> None:
        """Add a policy route in the namespace for each source address. Errors: Internal.

        Idempotent. Does nothing on a kernel without routing rules.
        """

    async def ensure_parent(self, name: str) -> bool:
        """Create a parent interface: a VLAN for a name like "eth0.10", or a dummy for "dm-...".

        Returns False if the interface exists. Errors: Internal; InvalidArgument for other names.
        """

    async def delete_host_link(self, host_name: str) -> None:
        """Delete a veth pair by the name of its host end, if it exists. Errors: Internal."""

    async def ensure_bridge(self, spec: BridgeSpec) -> None:
        """Create the bridge, or configure the existing one.

        A bridge whose MAC differs from the spec's belongs to another program: missing addresses
        are added to it, and its existing addresses are kept.
        Errors:  Internal; InvalidArgument if an interface of another kind has the name.
        """

    async def remove_bridge(self, spec: BridgeSpec) -> None:
        """Remove the bridge that was created for a spec, if it exists. Errors: Internal."""

    async def restore_bridges(self) -> RepairResult:
        """Repair the bridges that `ensure_bridge` created. Errors: Internal."""
        ...

    async def list_attached_links(self) -> dict[str, str]:
        """Return the bridge of each host link that is up and attached, keyed by link name."""
        ...

    async def is_attached(self, host_name: str, bridge: str) -> bool:
        """Return whether a host link exists, is up, and is a port of this bridge."""
        ...

    async def set_up(self, host_name: str) -> bool:
        """Bring a host link up; return False if it was already up. Errors: Internal."""
        ...

    async def list_host_addresses(self) -> set[str]:
        """Return the host's IP addresses. Errors: Internal."""
        ...

    @property
    def netlink_port(self) -> int:
        """The netlink port id that identifies this object's changes in kernel notifications."""
        ...

    async def set_host_routes(self, spec: BridgeSpec, addresses: Collection[str]) -> None:
        """Replace the bridge's subnet routes with host routes for these IPv4 addresses.

        If `addresses` is empty, the subnet routes are restored.

        Calls apply in order. Errors: Internal.
        """

    def has_ipv6(self) -> bool:
        """Return whether the kernel has IPv6."""
        ...

    async def is_forwarding(self, version: int) -> bool:
        """Return whether IP forwarding is enabled on the host for this IP version (4 or 6)."""
        ...

    async def list_virtual_uplinks(self) -> set[str]:
        """Return the bridges and veths that serve as the host's uplinks. Errors: Internal."""
        ...

    async def enable_forwarding(self, *, ipv6: bool, key: str = "") -> None:
        """Enable IP forwarding on the host, or in the namespace `key`.

        Host interfaces that accept IPv6 router advertisements continue to do so.

        Errors:  Internal.
        """

    async def adopt(self, link: LinkSpec) -> bool:
        """Reattach a veth's host end to its bridge; return False if the veth does not exist."""

    async def list_host_subnets(self, exclude: Collection[str] = ()) -> list[str]:
        """Return the subnets of the host's interfaces and routes, skipping links in `exclude`."""

    async def list_bridge_addresses(self, name: str) -> list[str]:
        """Return the addresses of an interface in CIDR form, or [] if it does not exist."""

    async def list_namespaces(self) -> set[str]:
        """Return the keys of the namespaces on disk."""

    async def has_namespace(self, key: str) -> bool:
        """Return whether a namespace is mounted; a reboot leaves only its mount point behind."""

    async def recover_namespaces(
        self, monitor_pids: Sequence[int], pids: Mapping[str, int]
    ) -> list[str]:
        """Remount namespaces that still exist but are no longer mounted; return their keys.

        A daemon in a new mount namespace has none of its predecessor's mounts, but the containers'
        conmon processes still see them. `pids` maps each key to its running container's pid.
        """

    async def list_bridge_ports(self, bridge: str) -> set[str]:
        """Return the names of the bridge's ports; empty when there is no bridge."""


class Firewall(Protocol):
    """The engine's nftables table. Changes apply in call order, each as one transaction."""

    async def rebuild(
        self,
        networks: Sequence[NetworkRules],
        mappings: Sequence[PortMapping],
        tunnel_ports: Collection[int],
    ) -> None:
        """Rebuild the whole table with exactly this content. Errors: Internal."""

    async def add_network(self, rules: NetworkRules) -> None:
        """Add the rules of a network. Errors: Internal."""

    async def remove_network(self, rules: NetworkRules) -> None:
        """Remove the rules of a network, if they exist. Errors: Internal."""

    @property
    def isolates_ports(self) -> bool:
        """Whether the firewall blocks traffic between the bridge ports in `ISOLATED_GROUP`."""
        ...

    async def isolate_ports(self) -> None:
        """Block traffic between the bridge ports in `ISOLATED_GROUP`, if the kernel supports it."""

    async def remove_port_isolation(self) -> None:
        """Undo `isolate_ports`. Idempotent."""

    async def masquerade_clients(self, clients: Set[MasqueradedClients]) -> None:
        """Replace the set of masqueraded clients. Errors: Internal.

        If the table does not exist yet, the change takes effect with the first `rebuild`.
        """

    async def block_tunnel_ports(self, ports: Collection[int]) -> None:
        """Set the VXLAN ports that containers must not send to. Errors: Internal."""

    async def publish(self, mappings: Sequence[PortMapping]) -> None:
        """Publish the ports atomically. Errors: Internal."""

    async def block_routing(self, version: int, interfaces: Collection[str]) -> None:
        """Drop forwarded traffic of one IP version, unless it involves a bridge or a veth.

        Bridges and veths in `interfaces` are not exempt. Errors: Internal.
        """

    async def open_interface(self, name: str, *, is_forwarding: bool) -> None:
        """Let the packets from an interface pass the default drop of foreign input chains.

        With `is_forwarding`, they also pass that of forward chains. The caller must filter them.
        A failure is only logged, since the host's own rules may already accept them.
        """

    async def close_interface(self, name: str) -> None:
        """Undo `open_interface`, also that of an earlier daemon."""

    async def restore_accept_rules(self) -> RepairResult:
        """Add accept rules for our bridges to foreign forward chains that would drop the traffic.

        Errors:  Internal.
        """
        ...

    async def allow_routing(self) -> None:
        """Undo `block_routing`. Idempotent. Errors: Internal."""

    async def remove_table(self) -> None:
        """Remove the whole table, if it exists. Errors: Internal."""

    async def unpublish(self, mappings: Sequence[PortMapping]) -> None:
        """Remove mappings, if they exist. Errors: Internal."""


class PortReservations(Protocol):
    """Host ports, reserved by bound sockets so that no other process takes a published port."""

    def reserve(self, protocol: str, host_ip: str, port: int) -> None:
        """Reserve a port. Errors: PortInUse, HostAddressUnavailable."""

    def forward(self, mapping: PortMapping, *, link: str = "") -> None:
        """Proxy the traffic of a reserved port that the firewall does not translate.

        With `link`, only traffic over that host interface is accepted; the rest is refused.

        Idempotent. A new target replaces the earlier one, and closes its connections.
        Errors:  PortInUse.
        """

    def release(self, protocol: str, host_ip: str, port: int) -> None:
        """Release the port, if it is reserved."""

    def ephemeral_range(self) -> tuple[int, int]:
        """Return the first and the last port of the kernel's ephemeral range."""


class NameServers(Protocol):
    """Runs one DNS resolver per network namespace; `key` identifies the namespace."""

    async def open(
        self,
        key: str,
        namespace_path: str,
        handler: QueryHandler,
        upstreams: Callable[[], Sequence[str]],
    ) -> None:
        """Serve DNS in a namespace, replacing an earlier server there.

        On failure or cancellation, no socket is left open. Errors: Internal.
        """

    def close(self, key: str) -> None:
        """Stop serving DNS in a namespace. Idempotent."""

    async def probe(self, namespace_path: str) -> list[str]:
        """Query a namespace's resolver over UDP and TCP; return the protocols that got no reply.

        The query takes the same path as a container's, but stays on the host. Errors: Internal.
        """
        ...
