"""The interface of network drivers: everything that depends on the kind of a network."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import NamedTuple, Protocol

from api.types.networks import EndpointSettings, NetworkCreateRequest
from engine.core.networks.firewall import NetworkRules
from engine.core.networks.network_options import NetworkOptions, NoSuchNetworkDriver
from engine.networks.default_gateway import DefaultGateways
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from engine.ports.network import LinkSpec


class DriverRules(NamedTuple):
    """A driver's input to the firewall: its bridges, and UDP ports closed to containers."""

    networks: Sequence[NetworkRules] = ()
    tunnel_ports: frozenset[int] = frozenset()


class NetworkDriver(Protocol):
    """The driver of one kind of network. The default methods do nothing.

    The engine manages records, containers' namespaces, DNS names and published ports; a driver
    manages the networks and their links. `has_host_end` means that a link has an end outside the
    container. `needs_gwbridge` means that the networks have no external connectivity, so that a
    container needs another endpoint for that.
    """

    has_host_end: bool = False
    needs_gwbridge: bool = False

    def resolve_options(self, request: NetworkCreateRequest, network_id: str) -> NetworkOptions:
        """Return the options of a new network, including defaults.

        Errors:  InvalidArgument, OptionUnsupported; NoSuchNetworkDriver if clients cannot create
                 this kind; Forbidden if another network uses a required resource.
        """
        raise NoSuchNetworkDriver(request.Driver)

    async def prepare(self, network: NetworkRecord) -> NetworkRecord:
        """Set up a recorded network; return the record to store. A failure leaves nothing.

        Errors:  InvalidArgument, Internal.
        """
        return network

    async def remove(self, network: NetworkRecord) -> None:
        """Remove everything that `prepare` created, if it exists. Errors: Internal."""
        del network

    def reserve(
        self, container_id: str, names: Sequence[str], requested: Mapping[str, EndpointSettings]
    ) -> AbstractAsyncContextManager[Mapping[str, EndpointSettings]]:
        """Reserve addresses that the engine does not assign itself; yield the endpoint settings.

        `names` are the container's name and host name. `requested` is by network, which may be
        unknown so far. At the end of the block, addresses that the sandbox does not use are
        released.
        """
        del container_id, names
        return nullcontext(requested)

    def check(self, network: NetworkRecord, requested: EndpointSettings) -> None:
        """Reject endpoint settings that would make every container start fail.

        Errors:  InvalidArgument, Forbidden.
        """
        del network, requested

    def assign_addresses(
        self, network: NetworkRecord, requested: EndpointSettings
    ) -> EndpointSettings:
        """Return an endpoint with addresses and MAC; `release_endpoint` releases them.

        Errors:  AddressTaken, AddressOutside, SubnetFull, and other reasons.
        """
        ...

    def link_spec(
        self, network: NetworkRecord, endpoint: EndpointRecord, default_gateways: DefaultGateways
    ) -> LinkSpec:
        """Return the spec of an endpoint's link, with its routes."""
        ...

    async def join(self, network: NetworkRecord) -> None:
        """Prepare a network for the links of a sandbox that is already in the store.

        `after_leave` reverses it. Errors: Internal.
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
        """Clean up after endpoints that are gone from kernel and store.

        `sandbox` is the record that still has these endpoints. Errors: Internal.
        """
        del sandbox, endpoints

    async def restore(self, sandboxes: Sequence[SandboxRecord]) -> DriverRules:
        """After a daemon start, set up the networks with these sandboxes, and remove all others.

        Returns the driver's input to the firewall, which is then rebuilt. Errors: Internal.
        """
        del sandboxes
        return DriverRules()

    async def repair_link(
        self, sandbox: SandboxRecord, network: NetworkRecord, endpoint: EndpointRecord
    ) -> bool:
        """After a daemon start, repair a running container's link; return False if it is intact.

        Errors:  Internal.
        """
        del sandbox, network, endpoint
        return False

    async def shut_down(self) -> None:
        """Remove our rules from the host; no container is on a network. Errors: Internal."""
        return  # without a statement, type checkers treat the method as abstract
