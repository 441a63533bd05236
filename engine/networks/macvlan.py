"""Macvlan and ipvlan networks: containers' interfaces are children of a host interface."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence

import structlog
from msgspec.structs import replace

from api.errors import Forbidden, SkepError
from api.types.networks import EndpointSettings, NetworkCreateRequest
from engine.core.networks.network_options import NetworkOptions, parse_options
from engine.networks.addresses import claim_addresses, with_mac
from engine.networks.default_gateway import Gateways
from engine.networks.driver import FirewallPart, NetworkDriver
from engine.networks.env import NetworksEnv
from engine.networks.link import bridge_link
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from engine.ports.network import LinkSpec

log = structlog.get_logger(__name__)


class ParentTaken(Forbidden):
    """In passthru mode, only one network can use the parent."""

    def __init__(self, network: str, parent: str) -> None:
        super().__init__(f"network {network} is already using parent interface {parent}")


class SubinterfaceDriver(NetworkDriver):
    """Serves the networks of one kind, "macvlan" or "ipvlan"."""

    def __init__(self, env: NetworksEnv, kind: str) -> None:
        self._env = env
        self._kind = kind

    def options(self, wanted: NetworkCreateRequest, network_id: str) -> NetworkOptions:
        """Return the complete options. Errors: InvalidArgument, OptionMissing, ParentTaken."""
        found = parse_options(self._kind, wanted.Options or {}, network_id, 0)
        for other in self._env.store.all():
            is_alone = "passthru" in {found.mode, other.mode} or other.driver != self._kind
            if other.parent == found.parent and is_alone:
                raise ParentTaken(other.name, found.parent)
        return found

    async def prepare(self, network: NetworkRecord) -> NetworkRecord:
        """Create a missing parent; return the record, which says who created it."""
        is_fresh = await self._env.links.ensure_parent(network.parent)
        # A parent created for another network is shared, and removed with the last one.
        return replace(network, has_own_parent=is_fresh or self._has_ours(network))

    async def remove(self, network: NetworkRecord) -> None:
        """Remove the parent with its last network, if it was created for networks."""
        others = [each for each in self._env.store.all() if each.id != network.id]
        if network.has_own_parent and not any(each.parent == network.parent for each in others):
            await self._env.links.detach(network.parent)

    def address(self, network: NetworkRecord, asked: EndpointSettings) -> EndpointSettings:
        """Return an endpoint with addresses; on ipvlan the MAC address is the parent's."""
        settings = with_mac(claim_addresses(self._env.store, network, asked))
        return replace(settings, MacAddress="") if self._kind == "ipvlan" else settings

    def link(self, network: NetworkRecord, endpoint: EndpointRecord, chosen: Gateways) -> LinkSpec:
        """Return the order for a child of the parent interface."""
        order = bridge_link(network, endpoint, chosen)
        return dataclasses.replace(order, kind=self._kind, parent=network.parent, mode=network.mode)

    async def restore(self, kept: Sequence[SandboxRecord]) -> FirewallPart:
        """Create missing parents that were created for networks."""
        del kept
        for network in self._env.store.all():
            if network.driver == self._kind and network.has_own_parent:
                try:
                    await self._env.links.ensure_parent(network.parent)
                except SkepError as error:
                    log.warning("network.parent_lost", network=network.name, error=error.message)
        return FirewallPart()

    def _has_ours(self, network: NetworkRecord) -> bool:
        return any(
            each.has_own_parent and each.parent == network.parent for each in self._env.store.all()
        )
