"""The interface that each network driver (bridge, overlay, macvlan, ipvlan) implements."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import NamedTuple, Protocol

from msgspec import Struct

from engine.networks.core.bindings import PortRequest
from engine.networks.core.firewall import NetworkRules
from engine.networks.core.network_options import NetworkOptions, NoSuchNetworkDriver
from engine.networks.default_gateway import DefaultGateways
from engine.networks.ports.network import LinkSpec
from engine.networks.record import EndpointRecord, NetworkRecord, PoolRecord, SandboxRecord
from skep.api.types.networks import EndpointSettings, NetworkCreateRequest


class DriverRules(NamedTuple):
    """The firewall rules of a driver's networks, and the VXLAN ports to block for containers."""

    networks: Sequence[NetworkRules] = ()
    tunnel_ports: frozenset[int] = frozenset()


class EndpointOwner(Struct, frozen=True):
    """The container that an endpoint belongs to. Only plugins need its ports."""

    container_id: str
    name: str
    hostname: str
    port_requests: Sequence[PortRequest] = ()
    exposed: Collection[str] = ()


class NetworkDriver(Protocol):
    """The driver of one kind of network. The default methods do nothing.

    The engine manages records, containers' namespaces, DNS names and published ports. A driver
    manages the networks and their links (interfaces).

    has_host_end:    each link is a veth pair with one end outside the container.
    needs_gwbridge:  the networks have no external connectivity, so containers also need an
                     endpoint on `docker_gwbridge`.
    """

    has_host_end: bool = False
    needs_gwbridge: bool = False

    def resolve_options(self, request: NetworkCreateRequest, network_id: str) -> NetworkOptions:
        """Return the options of a new network, including defaults.

        Errors:  InvalidArgument, UnsupportedNetworkOption; NoSuchNetworkDriver if clients cannot
                 create networks with this driver; Forbidden if another network uses a required
                 resource.
        """
        raise NoSuchNetworkDriver(request.Driver)

    async def prepare(self, network: NetworkRecord) -> NetworkRecord:
        """Set up a network in the kernel and return its updated record; roll back on failure.

        Errors:  InvalidArgument, Internal.
        """
        return network

    async def remove(self, network: NetworkRecord) -> None:
        """Remove everything that `prepare` created, if it exists. Errors: Internal."""
        del network

    def reserve(
        self, container_id: str, names: Sequence[str], requested: Mapping[str, EndpointSettings]
    ) -> AbstractAsyncContextManager[Mapping[str, EndpointSettings]]:
        """Reserve externally allocated addresses; yield the endpoint settings.

        `names` are the container's name and hostname. `requested` is keyed by network name or id;
        this node may not know the network yet. When the context exits, addresses that the sandbox
        does not use are released.
        """
        del container_id, names
        return nullcontext(requested)

    def check(self, network: NetworkRecord, requested: EndpointSettings) -> None:
        """Reject endpoint settings with which the container could never start.

        Errors:  InvalidArgument, Forbidden.
        """
        del network, requested

    def assign_addresses(
        self, network: NetworkRecord, requested: EndpointSettings
    ) -> EndpointSettings:
        """Return the settings with IP and MAC addresses; `release_endpoint` releases them.

        Errors:  AddressTaken, AddressOutside, SubnetFull, and driver-specific errors.
        """
        ...

    def link_spec(
        self, network: NetworkRecord, endpoint: EndpointRecord, default_gateways: DefaultGateways
    ) -> LinkSpec:
        """Return the spec of an endpoint's link, with its routes."""
        ...

    async def join(self, network: NetworkRecord) -> None:
        """Prepare a network before a sandbox is attached. The sandbox is already in the store.

        `after_leave` undoes this call. Errors: Internal.
        """
        del network

    async def sync_sandbox(self, sandbox: SandboxRecord) -> None:
        """Update an open sandbox after its networks changed. Errors: Internal."""
        del sandbox

    def leave(self, sandbox: SandboxRecord) -> None:
        """Release a closing sandbox's resources early: other containers may be waiting for them."""
        del sandbox

    async def after_leave(
        self, sandbox: SandboxRecord, endpoints: Sequence[EndpointRecord]
    ) -> None:
        """Clean up after endpoints were removed from the kernel and the store.

        `sandbox` is the record from before the removal. Errors: Internal.
        """
        del sandbox, endpoints

    async def wait_for_release(
        self, container_id: str, teardown: asyncio.Future[None] | None
    ) -> None:
        """Wait until the other nodes know that a container has left its networks.

        `teardown` is the task, if any, that is closing the sandbox of the container's last run.
        """
        return

    async def restore(self, sandboxes: Sequence[SandboxRecord]) -> DriverRules:
        """At daemon startup, set up the networks that these sandboxes use; remove leftovers.

        Returns the driver's rules, from which the caller rebuilds the firewall. Errors: Internal.
        """
        del sandboxes
        return DriverRules()

    async def repair_link(
        self, sandbox: SandboxRecord, network: NetworkRecord, endpoint: EndpointRecord
    ) -> bool:
        """At daemon startup, repair a running container's link; return False if it was intact.

        Errors:  Internal.
        """
        del sandbox, network, endpoint
        return False

    async def shut_down(self) -> None:
        """Remove the driver's host rules after all containers have stopped. Errors: Internal."""
        return  # without a statement, type checkers treat the method as abstract


class PluginDriver(NetworkDriver, Protocol):
    """The driver for all networks that use a network plugin or a non-default IPAM driver.

    Its methods block on plugin calls, so the caller must not hold the store's `change_lock`.
    """

    async def resolve_plugins(self, request: NetworkCreateRequest) -> NetworkCreateRequest:
        """Return a request with its plugins' full names. Errors: NotFound, InvalidArgument."""
        ...

    async def request_pools(
        self, request: NetworkCreateRequest, network_id: str
    ) -> list[PoolRecord]:
        """Request a new network's pools from its IPAM driver, IPv4 first."""
        ...

    async def release_network(self, network_id: str) -> None:
        """Undo `prepare` and `request_pools`. If a plugin is down, retry when it is back up."""

    async def create_endpoint(
        self,
        network: NetworkRecord,
        owner: EndpointOwner,
        endpoint: EndpointRecord,
        taken_names: Collection[str],
    ) -> EndpointRecord:
        """Return an endpoint with its addresses and interface; roll back on failure."""
        ...

    def release_endpoint(self, endpoint: EndpointRecord) -> None:
        """Undo `create_endpoint`, in the background."""

    async def move_links_to_host(self, sandbox: SandboxRecord) -> None:
        """Move the plugins' interfaces back to the host, before the namespace is deleted."""
