"""Swarm-scoped networks, and the network and port settings of services (Engine API 1.56).

Managers store this form, and tasks embed it. GET /networks uses `api.types.networks.Network`.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from msgspec import Struct, field

from skep.api.types.networks import NetworkConfigReference
from skep.api.types.objects import Annotations, ClusterObject, Driver, Uint

MAX_HOST_NETWORKS: Final = 64
"""The maximum length of each list in `HostNetworks`. Nodes merge adjacent networks to fit."""


class PublishMode(StrEnum):
    """Whether all nodes publish a port, or only the nodes that run a task."""

    INGRESS = "ingress"
    HOST = "host"


class ResolutionMode(StrEnum):
    """Whether a service's name resolves to one virtual address, or to its tasks' addresses."""

    VIP = "vip"
    DNSRR = "dnsrr"


class PortConfig(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A port that a service publishes. If PublishedPort is 0, a port is assigned automatically."""

    Name: str = ""
    Protocol: str = ""
    TargetPort: Uint = 0
    PublishedPort: Uint = 0
    PublishMode: str = ""


class EndpointSpec(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A service's published ports and its name resolution mode."""

    Mode: str = ""
    Ports: list[PortConfig] = field(default_factory=list)


class EndpointVirtualIP(Struct, frozen=True, omit_defaults=True):
    """A service's address on one network, in CIDR form."""

    NetworkID: str = ""
    Addr: str = ""


class Endpoint(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A service's allocated ports and addresses."""

    Spec: EndpointSpec = field(default_factory=EndpointSpec)
    Ports: list[PortConfig] = field(default_factory=list)
    VirtualIPs: list[EndpointVirtualIP] = field(default_factory=list)


class NetworkAttachmentConfig(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A network to attach tasks to; Target is its name or id."""

    Target: str = ""
    Aliases: list[str] = field(default_factory=list)
    DriverOpts: dict[str, str] = field(default_factory=dict)


class ClusterIPAMConfig(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One address pool."""

    Subnet: str = ""
    Range: str = ""
    Gateway: str = ""


class IPAMOptions(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Address settings of a cluster network."""

    Driver: Driver = field(default_factory=Driver)
    Configs: list[ClusterIPAMConfig] = field(default_factory=list)


class NetworkSpec(Annotations, frozen=True, kw_only=True, omit_defaults=True):
    """The user-defined configuration of a swarm network."""

    DriverConfiguration: Driver | None = None
    IPv6Enabled: bool = False
    Internal: bool = False
    Attachable: bool = False
    Ingress: bool = False
    IPAMOptions: IPAMOptions | None = None
    ConfigFrom: NetworkConfigReference | None = None
    Scope: str = ""


class ClusterNetwork(ClusterObject, frozen=True, kw_only=True, omit_defaults=True):
    """A swarm network: its spec, and the state that the allocator has assigned.

    Owner is the stack that owns the network; this field is sent only to nodes.
    """

    Spec: NetworkSpec = field(default_factory=NetworkSpec)
    DriverState: Driver = field(default_factory=Driver)
    IPAMOptions: IPAMOptions | None = None
    Owner: str = ""


class NetworkAttachment(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A task's attachment to a network, with the task's addresses in CIDR form."""

    Network: ClusterNetwork = field(default_factory=ClusterNetwork)
    Addresses: list[str] = field(default_factory=list)


class HostNetworks(Struct, frozen=True, gc=False, kw_only=True, omit_defaults=True):
    """A machine's networks, in CIDR form.

    subnets:  the subnets of its addresses.
    routes:   the destinations of its other routes, without default routes.
    bridges:  the subnets of the engine's own bridges, as of the node's last registration.
    """

    subnets: tuple[str, ...] = ()
    routes: tuple[str, ...] = ()
    bridges: tuple[str, ...] = ()
