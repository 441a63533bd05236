"""The driver for networks without endpoints: `host`, `none` and config-only networks."""

from __future__ import annotations

from engine.networks.default_gateway import DefaultGateways
from engine.networks.driver import NetworkDriver
from engine.networks.ports.network import LinkSpec
from engine.networks.record import EndpointRecord, NetworkRecord
from skep.api.errors import InvalidArgument
from skep.api.types.networks import EndpointSettings


class HostNetworkChangeRefused(InvalidArgument):
    """The host network can only be selected when a container is created."""

    def __init__(self) -> None:
        super().__init__(
            "container cannot be disconnected from host network or connected to host network"
        )


class NoneNetworkConflict(InvalidArgument):
    """The network `none` cannot be combined with other networks."""

    def __init__(self) -> None:
        super().__init__(
            "container cannot be connected to multiple networks with one of the networks in "
            "private (none) mode"
        )


class NoEndpointDriver(NetworkDriver):
    """A driver without endpoints; it raises `error` when a container requests one."""

    def __init__(self, error: type[HostNetworkChangeRefused | NoneNetworkConflict]) -> None:
        self._error = error

    def check(self, network: NetworkRecord, requested: EndpointSettings) -> None:
        """Reject every endpoint. Errors: HostNetworkChangeRefused, NoneNetworkConflict."""
        raise self._error

    def assign_addresses(
        self, network: NetworkRecord, requested: EndpointSettings
    ) -> EndpointSettings:
        """Reject every endpoint. Errors: HostNetworkChangeRefused, NoneNetworkConflict."""
        raise self._error

    def link_spec(
        self, network: NetworkRecord, endpoint: EndpointRecord, default_gateways: DefaultGateways
    ) -> LinkSpec:
        """Reject every endpoint. Errors: HostNetworkChangeRefused, NoneNetworkConflict."""
        raise self._error
