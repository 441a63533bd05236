"""The networks host and none, and configurations, on which containers have no endpoints."""

from __future__ import annotations

from api.errors import InvalidArgument
from api.types.networks import EndpointSettings
from engine.networks.default_gateway import Gateways
from engine.networks.driver import NetworkDriver
from engine.networks.record import EndpointRecord, NetworkRecord
from engine.ports.network import LinkSpec


class HostNetwork(InvalidArgument):
    """A container can use the host's network only from its creation on."""

    def __init__(self) -> None:
        super().__init__(
            "container cannot be disconnected from host network or connected to host network"
        )


class NoneNetwork(InvalidArgument):
    """A container without a network cannot join one."""

    def __init__(self) -> None:
        super().__init__(
            "container cannot be connected to multiple networks with one of the networks in "
            "private (none) mode"
        )


class NoEndpointDriver(NetworkDriver):
    """Serves networks without endpoints; `refusal` is the error for containers that request one."""

    def __init__(self, refusal: type[HostNetwork | NoneNetwork]) -> None:
        self._refusal = refusal

    def check(self, network: NetworkRecord, asked: EndpointSettings) -> None:
        """Refuse every endpoint. Errors: HostNetwork, NoneNetwork."""
        raise self._refusal

    def address(self, network: NetworkRecord, asked: EndpointSettings) -> EndpointSettings:
        """Refuse every endpoint. Errors: HostNetwork, NoneNetwork."""
        raise self._refusal

    def link(self, network: NetworkRecord, endpoint: EndpointRecord, chosen: Gateways) -> LinkSpec:
        """Refuse every endpoint. Errors: HostNetwork, NoneNetwork."""
        raise self._refusal
