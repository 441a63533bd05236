"""Macvlan and ipvlan networks: containers get subinterfaces of a host interface."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence

import structlog
from msgspec.structs import replace

from engine.networks.addresses import claim_addresses, with_mac
from engine.networks.core.network_options import NetworkOptions, parse_options
from engine.networks.default_gateway import DefaultGateways
from engine.networks.driver import DriverRules, NetworkDriver
from engine.networks.env import NetworksEnv
from engine.networks.link import build_link_spec
from engine.networks.ports.network import LinkSpec
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from skep.api.errors import Forbidden, SkepError
from skep.api.types.networks import EndpointSettings, NetworkCreateRequest

log = structlog.get_logger(__name__)


class ParentInUse(Forbidden):
    """Another network uses the parent interface in passthru mode or with a different driver."""

    def __init__(self, network: str, parent: str) -> None:
        super().__init__(f"network {network} is already using parent interface {parent}")


class SubinterfaceDriver(NetworkDriver):
    """The network driver `macvlan` or `ipvlan`, depending on `kind`."""

    def __init__(self, env: NetworksEnv, kind: str) -> None:
        self._env = env
        self._kind = kind

    def resolve_options(self, request: NetworkCreateRequest, network_id: str) -> NetworkOptions:
        """Parse the driver options, apply defaults and check that the parent interface is free.

        Errors:  InvalidArgument, UnsupportedNetworkOption, ParentInUse.
        """
        options = parse_options(self._kind, request.Options or {}, network_id, 0)
        for other in self._env.store.all():
            is_exclusive = "passthru" in {options.mode, other.mode} or other.driver != self._kind
            if other.parent == options.parent and is_exclusive:
                raise ParentInUse(other.name, options.parent)
        return options

    async def prepare(self, network: NetworkRecord) -> NetworkRecord:
        """Create the parent interface if it is missing, and record whether the engine owns it."""
        was_created = await self._env.links.ensure_parent(network.parent)
        # A parent created for another network is shared, and removed with its last network.
        return replace(network, has_own_parent=was_created or self._is_parent_managed(network))

    async def remove(self, network: NetworkRecord) -> None:
        """Delete the parent interface if the engine created it and no other network uses it."""
        others = [other for other in self._env.store.all() if other.id != network.id]
        if network.has_own_parent and not any(other.parent == network.parent for other in others):
            await self._env.links.delete_host_link(network.parent)

    def assign_addresses(
        self, network: NetworkRecord, requested: EndpointSettings
    ) -> EndpointSettings:
        """Assign an endpoint's addresses. An ipvlan endpoint shares the parent's MAC address."""
        settings = with_mac(claim_addresses(self._env.store, network, requested))
        return replace(settings, MacAddress="") if self._kind == "ipvlan" else settings

    def link_spec(
        self, network: NetworkRecord, endpoint: EndpointRecord, default_gateways: DefaultGateways
    ) -> LinkSpec:
        """Return the link spec for an endpoint: a subinterface of the parent interface."""
        spec = build_link_spec(network, endpoint, default_gateways)
        return dataclasses.replace(spec, kind=self._kind, parent=network.parent, mode=network.mode)

    async def restore(self, sandboxes: Sequence[SandboxRecord]) -> DriverRules:
        """Recreate any missing parent interfaces that the engine owns."""
        del sandboxes
        for network in self._env.store.all():
            if network.driver == self._kind and network.has_own_parent:
                try:
                    await self._env.links.ensure_parent(network.parent)
                except SkepError as error:
                    log.warning("network.parent_lost", network=network.name, error=error.message)
        return DriverRules()

    def _is_parent_managed(self, network: NetworkRecord) -> bool:
        return any(
            other.has_own_parent and other.parent == network.parent
            for other in self._env.store.all()
        )
