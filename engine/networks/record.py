"""The stored records of networks, endpoints and sandboxes."""

from __future__ import annotations

from msgspec import Struct, field

from engine.core.owners import find_labelled_stack
from engine.networks.core.bindings import PortRequest
from engine.networks.core.firewall import PortMapping
from engine.networks.core.tunnels import VxlanTunnel
from skep.api.types.networks import IPAM, EndpointSettings, PortBinding

LOCAL, SWARM = "local", "swarm"


# As in Docker, an auxiliary address with one of these names overrides a bridge's default gateway.
GATEWAY_AUX_NAMES = {4: "DefaultGatewayIPv4", 6: "DefaultGatewayIPv6"}


class SubnetRecord(Struct, frozen=True, kw_only=True):
    """A subnet of a network in CIDR form; `gateway` is the host's address on the bridge."""

    subnet: str
    gateway: str = ""
    ip_range: str = ""
    auxiliary: dict[str, str] = field(default_factory=dict)
    is_chosen_by_user: bool = False

    @property
    def reserved_addresses(self) -> list[str]:
        """The gateway and the auxiliary addresses, which are never assigned to containers."""
        return [address for address in (self.gateway, *self.auxiliary.values()) if address]


class PoolRecord(Struct, frozen=True):
    """An address pool allocated by an IPAM plugin. Its subnet may be 0.0.0.0/0."""

    id: str
    address_space: str
    subnet: SubnetRecord


class JoinRecord(Struct, frozen=True):
    """The interface that a network plugin created for an endpoint.

    source:  its name on the host.
    routes:  pairs of a subnet and its next hop, which is "" for a directly connected subnet.
    """

    source: str
    routes: tuple[tuple[str, str], ...] = ()
    needs_gwbridge: bool = False


class OverlayRecord(Struct, frozen=True, kw_only=True):
    """The VXLAN configuration of an overlay network on this node.

    `address` is this node's data path address, and `port` is the UDP port that all nodes use. Tasks
    and peers come from the managers and are not stored.
    """

    tunnels: list[VxlanTunnel]
    address: str
    port: int
    is_ingress: bool = False


class NetworkRecord(Struct, frozen=True, kw_only=True):
    """The stored configuration of a network.

    driver:          bridge, macvlan, ipvlan, overlay, host, null, or a plugin.
    created_ns:      the creation time, in nanoseconds since the epoch.
    bridge:          the name of the bridge interface; "" for other drivers.
    mtu:             the MTU of the network's interfaces; 0 means the parent interface's MTU.
    parent, mode:    the parent interface and the mode of a macvlan or ipvlan network.
    has_own_parent:  whether the engine created the parent interface and must remove it.
    prefix:          the prefix of interface names inside containers.
    routed, unprotected, isolated, inhibit_ipv4:  see `NetworkOptions`.
    configuration:   the IPAM template of a config-only network.
    config_from:     the name of the config-only network that this network was created from.
    access_scope:    the scope of the access policy whose default bridge this is; else "".
    is_instance:     whether this is the node-local instance of a non-overlay swarm network.
    is_remote:       whether `driver` names a plugin.
    ipam_driver:     an IPAM plugin (see `pools`), "null", or "" for the default IPAM driver.
    """

    id: str
    name: str
    driver: str
    created_ns: int
    bridge: str = ""
    subnets: list[SubnetRecord] = field(default_factory=list)
    ipv4: bool = True
    ipv6: bool = False
    internal: bool = False
    attachable: bool = False
    icc: bool = True
    masquerade: bool = True
    mtu: int = 1500
    host_ip: str = ""
    parent: str = ""
    has_own_parent: bool = False
    mode: str = ""
    prefix: str = "eth"
    routed: list[int] = field(default_factory=list)
    unprotected: list[int] = field(default_factory=list)
    isolated: list[int] = field(default_factory=list)
    inhibit_ipv4: bool = False
    options: dict[str, str] = field(default_factory=dict)
    labels: dict[str, str] = field(default_factory=dict)
    ipam_options: dict[str, str] = field(default_factory=dict)
    configuration: IPAM | None = None
    config_from: str = ""
    overlay: OverlayRecord | None = None
    owner: str = ""
    access_scope: str = ""
    is_instance: bool = False
    is_remote: bool = False
    ipam_driver: str = ""
    pools: list[PoolRecord] = field(default_factory=list)

    @property
    def uses_plugins(self) -> bool:
        """Whether `PluginDriver` creates the network's endpoints."""
        return self.is_remote or bool(self.ipam_driver)

    @property
    def stack(self) -> str:
        """The stack that owns the network; "" if there is none."""
        return self.owner or find_labelled_stack(self.labels)

    @property
    def scope(self) -> str:
        """The network's scope: "local" or "swarm"."""
        return LOCAL if self.overlay is None and not self.is_instance else SWARM

    @property
    def is_ingress(self) -> bool:
        """Whether this is the routing mesh's network, which has no DNS names."""
        return self.overlay is not None and self.overlay.is_ingress


class EndpointRecord(Struct, frozen=True, kw_only=True):
    """A container's endpoint on one network.

    `link` is the host's end of the veth pair, and `name` is the interface name in the container.
    `settings` is the data that inspect reports. `is_hidden` marks the endpoint on
    `docker_gwbridge`, which inspect omits.
    """

    network_id: str
    network_name: str
    link: str
    name: str
    settings: EndpointSettings
    is_hidden: bool = False
    join: JoinRecord | None = None

    @property
    def addresses(self) -> tuple[str, ...]:
        """The IP addresses without prefix length, IPv4 first."""
        candidates = self.settings.IPAddress, self.settings.GlobalIPv6Address
        return tuple(address for address in candidates if address)


class SandboxRecord(Struct, frozen=True, kw_only=True):
    """A network namespace with its endpoints and published ports.

    `port_requests` and `exposed` come from the container's configuration. `nameservers` lists the
    upstream servers for its embedded DNS server. `has_exited` is set, in memory only, once the
    container has exited and its disconnect events have been published. `is_in_scope` is set if the
    container is confined to a scope of the access policy (unrelated to a network's scope).
    `stack` is set only for a stack's task.
    """

    container_id: str
    container_name: str
    endpoints: list[EndpointRecord] = field(default_factory=list)
    port_mappings: list[PortMapping] = field(default_factory=list, name="publications")
    ports: dict[str, list[PortBinding] | None] = field(default_factory=dict)
    port_requests: list[PortRequest] = field(default_factory=list, name="wanted")
    exposed: list[str] = field(default_factory=list)
    hostname: str = ""
    nameservers: list[str] = field(default_factory=list)
    is_in_scope: bool = False
    stack: str = ""
    has_exited: bool = field(default=False, name="is_left")
