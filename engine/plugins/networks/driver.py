"""The driver for networks that use a network plugin, an IPAM plugin, or both."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress

import structlog
from msgspec.structs import replace

from engine.networks.addresses import (
    claim_addresses,
    find_address_in_subnet,
    release_addresses,
    with_mac,
)
from engine.networks.core.network_options import NoSuchNetworkDriver, choose_interface_names
from engine.networks.create import get_ipam_driver
from engine.networks.default_gateway import DefaultGateways, choose_gateways
from engine.networks.driver import DriverRules, EndpointOwner, PluginDriver
from engine.networks.env import NetworksEnv
from engine.networks.link import build_link_spec
from engine.networks.ports.network import LinkSpec
from engine.networks.reconfigure import pair_with_networks
from engine.networks.record import EndpointRecord, NetworkRecord, PoolRecord, SandboxRecord
from engine.plugins.networks.calls import check_response, send
from engine.plugins.networks.core.protocol import (
    IPAM_DRIVER,
    MAC_OPTION,
    NETWORK_DRIVER,
    DriverCapabilities,
    EndpointJoinResponse,
    EndpointResponse,
    PluginCall,
    PluginResponse,
    apply_interface,
    apply_join,
    build_create_network,
    build_endpoint_call,
    build_interface,
    build_network_call,
    build_port_options,
)
from engine.plugins.networks.ipam import NULL_DRIVER, IpamClient
from engine.plugins.networks.undo_log import UndoLog
from engine.ports.plugins import PluginMethodMissing, PluginNotFound, Plugins
from engine.ports.records import Records
from skep.api.errors import InvalidArgument, SkepError, Unavailable
from skep.api.ids import short_id
from skep.api.types.networks import EndpointSettings, NetworkCreateRequest
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_RELEASE_TIMEOUT_S = 5.0


class DriverScopeUnsupported(InvalidArgument):
    """A network plugin has a non-local scope, which is not supported."""

    def __init__(self, name: str, scope: str) -> None:
        super().__init__(
            f"the network plugin {name} has the scope {scope[:20]!r}, but Skep supports only "
            "plugins with the scope 'local': these also serve swarm networks (--scope swarm)"
        )


@contextmanager
def _translate_missing_plugin(network: NetworkRecord) -> Iterator[None]:
    """Report a missing plugin as unavailable, so that restart policies wait for it."""
    try:
        yield
    except PluginNotFound as error:
        raise Unavailable(f"network {network.name}: {error.message}") from error


class RemoteDriver(PluginDriver):
    """Implements `PluginDriver`."""

    def __init__(self, env: NetworksEnv, plugins: Plugins, records: Records, clock: Clock) -> None:
        self._env = env
        self._plugins = plugins
        self._undo_log = UndoLog(plugins, records, clock)
        # The (plugin name, consumer) pairs that were passed to `Plugins.acquire`, by network id.
        self._acquired: dict[str, list[tuple[str, str]]] = {}

    async def resolve_plugins(self, request: NetworkCreateRequest) -> NetworkCreateRequest:
        """Replace driver names with full plugin names. Errors: NotFound, InvalidArgument."""
        if not self._env.drivers.is_built_in(request.Driver or "bridge"):
            try:
                name = (await self._plugins.get(request.Driver, NETWORK_DRIVER)).name
            except PluginNotFound as error:
                raise NoSuchNetworkDriver(request.Driver, error.message) from error
            call = PluginCall(name, NETWORK_DRIVER, "GetCapabilities")
            if (scope := (await send(self._plugins, call, DriverCapabilities)).Scope) != "local":
                raise DriverScopeUnsupported(name, scope)
            request = replace(request, Driver=name)
        if request.IPAM and get_ipam_driver(request) not in {"", NULL_DRIVER}:
            name = (await self._plugins.get(request.IPAM.Driver, IPAM_DRIVER)).name
            request = replace(request, IPAM=replace(request.IPAM, Driver=name))
        return request

    async def request_pools(
        self, request: NetworkCreateRequest, network_id: str
    ) -> list[PoolRecord]:
        """Request a new network's pools; return an empty list for the default IPAM driver."""
        name = get_ipam_driver(request)
        self._acquire(network_id, request.Name, request.Driver, name)
        if not name:
            return []
        ipam = IpamClient(self._plugins, self._undo_log, name, network_id)
        return await ipam.request_pools(request)

    async def prepare(self, network: NetworkRecord) -> NetworkRecord:
        """Ask the network plugin to create the network."""
        undo = build_network_call(network, "DeleteNetwork")
        await self._undo_log.apply(network.id, build_create_network(network), undo, PluginResponse)
        return network

    async def release_network(self, network_id: str) -> None:
        """Undo `prepare` and `request_pools`; if a plugin is down, do so once it is available."""
        try:
            await self._undo_log.settle(self._undo_log.release(network_id))
        finally:
            for name, consumer in self._acquired.pop(network_id, ()):
                self._plugins.release(name, consumer)

    def assign_addresses(
        self, network: NetworkRecord, requested: EndpointSettings
    ) -> EndpointSettings:
        """Allocate any addresses not assigned by an IPAM plugin. The MAC is left to the plugin."""
        settings = with_mac(requested) if requested.MacAddress else requested
        return claim_addresses(self._env.store, network, settings)

    async def create_endpoint(
        self,
        network: NetworkRecord,
        owner: EndpointOwner,
        endpoint: EndpointRecord,
        taken_names: Collection[str],
    ) -> EndpointRecord:
        """Allocate an endpoint's addresses and create its interface; roll back on failure."""
        store, settings = self._env.store, endpoint.settings
        with _translate_missing_plugin(network), ExitStack() as undo:
            undo.callback(self.release_endpoint, endpoint)
            if network.ipam_driver:
                settings = await self._request_addresses(network, endpoint)
                for subnet in store.subnets(network.id):
                    if address := find_address_in_subnet(subnet, settings):
                        undo.callback(subnet.release, subnet.claim(address))
            network = store.get(network.id)  # fail if the network was removed in the meantime
            settings = self._env.drivers.for_network(network).assign_addresses(network, settings)
            undo.callback(release_addresses, store, network.id, settings)
            endpoint = replace(endpoint, settings=settings)
            if network.is_remote:
                path = self._env.links.namespace_path(owner.container_id)
                endpoint = await create_and_join(
                    self._undo_log, network, owner, endpoint, path, taken_names
                )
            undo.pop_all()
        return endpoint

    def release_endpoint(self, endpoint: EndpointRecord) -> None:
        """Undo `create_endpoint`, in the background."""
        self._undo_log.release(get_ports_owner(endpoint))
        self._undo_log.release(endpoint.settings.EndpointID)

    def link_spec(
        self, network: NetworkRecord, endpoint: EndpointRecord, default_gateways: DefaultGateways
    ) -> LinkSpec:
        """Return the spec that moves the plugin's interface into the container."""
        assert endpoint.join is not None
        routes = endpoint.join.routes
        return dataclasses.replace(
            build_link_spec(network, endpoint, default_gateways),
            kind="moved",
            plugin=network.driver,
            parent=endpoint.join.source,
            onlink_subnets=tuple(subnet for subnet, next_hop in routes if not next_hop),
            routes=tuple((subnet, next_hop) for subnet, next_hop in routes if next_hop),
        )

    async def move_links_to_host(self, sandbox: SandboxRecord) -> None:
        """Move the plugins' interfaces back to the host, where the plugins expect them."""
        for endpoint in sandbox.endpoints:
            if endpoint.join and (network := self._env.store.find(endpoint.network_id)):
                spec = self.link_spec(network, endpoint, {})
                try:
                    await self._env.links.remove_link(sandbox.container_id, spec)
                except SkepError as error:
                    log.warning("network.link_not_returned", link=spec.parent, error=error.message)

    async def sync_sandbox(self, sandbox: SandboxRecord) -> None:
        """Delegate port publishing to the plugin that provides the default route, if any."""
        if not any(endpoint.join for endpoint in sandbox.endpoints):
            return
        gateways = choose_gateways(pair_with_networks(self._env, sandbox.endpoints))
        for endpoint in sandbox.endpoints:
            if all(endpoint is not gateway for _, gateway in gateways.values()):
                self._undo_log.release(get_ports_owner(endpoint))
        for network, endpoint in gateways.values():
            if endpoint.join:
                await program_connectivity(self._undo_log, network, endpoint, sandbox)

    async def restore(self, sandboxes: Sequence[SandboxRecord]) -> DriverRules:
        """Release orphaned plugin resources in the background.

        A resource is orphaned if it belongs to neither a network nor a running container.
        """
        owners = set()
        for network in self._env.store.all():
            owners.add(network.id)
            if network.uses_plugins:
                self._acquire(network.id, network.name, network.driver, network.ipam_driver)
        for sandbox in sandboxes:
            for endpoint in sandbox.endpoints:
                owners |= {endpoint.settings.EndpointID, get_ports_owner(endpoint)}
        await self._undo_log.restore(owners)
        return DriverRules()

    async def close(self) -> None:
        """Stop the undo log's background tasks."""
        await self._undo_log.close()

    async def _request_addresses(
        self, network: NetworkRecord, endpoint: EndpointRecord
    ) -> EndpointSettings:
        settings = endpoint.settings
        ipam = IpamClient(self._plugins, self._undo_log, network.ipam_driver, settings.EndpointID)
        # An exited container may still hold the requested address, or the last free one.
        with suppress(TimeoutError):
            async with asyncio.timeout(_RELEASE_TIMEOUT_S):
                while await self._env.store.wait_for_release():
                    pass
        return await ipam.assign_addresses(network, settings)

    def _acquire(self, network_id: str, network_name: str, driver: str, ipam_driver: str) -> None:
        consumer = f"network {network_name} ({short_id(network_id)})"
        for name in (driver, ipam_driver):
            if name and not self._env.drivers.is_built_in(name):
                self._plugins.acquire(name, consumer)
                self._acquired.setdefault(network_id, []).append((name, consumer))


async def create_and_join(
    undo_log: UndoLog,
    network: NetworkRecord,
    owner: EndpointOwner,
    endpoint: EndpointRecord,
    netns_path: str,
    taken_names: Collection[str],
) -> EndpointRecord:
    """Call `CreateEndpoint` and `Join`; return the updated endpoint. Errors: as `send`."""
    settings = endpoint.settings
    ports = build_port_options(owner.port_requests, owner.exposed)
    options = {**(settings.DriverOpts or {}), **ports}
    if settings.MacAddress:
        options[MAC_OPTION] = bytes.fromhex(settings.MacAddress.replace(":", ""))
    interface = build_interface(settings)
    call = build_endpoint_call(
        network, endpoint, "CreateEndpoint", Interface=interface, Options=options
    )
    undo = build_endpoint_call(network, endpoint, "DeleteEndpoint")
    created = await undo_log.apply(settings.EndpointID, call, undo, EndpointResponse)
    with check_response(call):
        endpoint = replace(endpoint, settings=apply_interface(settings, created))

    call = build_endpoint_call(network, endpoint, "Join", SandboxKey=netns_path, Options=ports)
    undo = build_endpoint_call(network, endpoint, "Leave")
    joined = await undo_log.apply(settings.EndpointID, call, undo, EndpointJoinResponse)
    with check_response(call):
        endpoint = apply_join(endpoint, joined)
    prefix = joined.InterfaceName.DstPrefix or network.prefix
    other_names = set(taken_names) - {endpoint.name}
    (name,) = choose_interface_names([(prefix, settings.DriverOpts or {})], other_names)
    return replace(endpoint, name=name)


def get_ports_owner(endpoint: EndpointRecord) -> str:
    """Return the owner under which the undo log records an endpoint's published ports.

    The ports have a separate owner because they are revoked when the default route moves to
    another endpoint.
    """
    return f"{endpoint.settings.EndpointID}/ports"


async def program_connectivity(
    undo_log: UndoLog, network: NetworkRecord, endpoint: EndpointRecord, sandbox: SandboxRecord
) -> None:
    """Call `ProgramExternalConnectivity` once for the gateway endpoint. Errors: as `send`."""
    owner = get_ports_owner(endpoint)
    if undo_log.has_owner(owner):
        return
    ports = build_port_options(sandbox.port_requests, sandbox.exposed)
    call = build_endpoint_call(network, endpoint, "ProgramExternalConnectivity", Options=ports)
    undo = build_endpoint_call(network, endpoint, "RevokeExternalConnectivity")
    with suppress(PluginMethodMissing):
        await undo_log.apply(owner, call, undo, PluginResponse)
