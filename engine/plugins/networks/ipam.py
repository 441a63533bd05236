"""Request pools and addresses from IPAM plugins. The driver `null` assigns no addresses."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from engine.networks.addresses import with_mac
from engine.networks.record import GATEWAY_AUX_NAMES, NetworkRecord, PoolRecord, SubnetRecord
from engine.networks.subnets import check_pools, get_enabled_ip_versions
from engine.plugins.networks.calls import check_response, send
from engine.plugins.networks.core.protocol import (
    ALL_ADDRESSES,
    IPAM_DRIVER,
    MAC_OPTION,
    AddressResponse,
    AddressSpaces,
    DriverCapabilities,
    PluginCall,
    PoolResponse,
    parse_address,
    parse_pool,
    with_address,
)
from engine.plugins.networks.undo_log import UndoLog, UndoRecord
from engine.ports.plugins import PluginRefused, Plugins
from skep.api.addresses import get_ip_version, parse_cidr, parse_ip
from skep.api.errors import InvalidArgument
from skep.api.types.networks import (
    IPAM,
    EndpointIPAMConfig,
    EndpointSettings,
    IPAMConfig,
    NetworkCreateRequest,
)
from skep.process.tasks import run_to_completion

NULL_DRIVER: Final = "null"
_GATEWAY: Final = "com.docker.network.gateway"


class IpamClient:
    """Allocates pools and addresses from the IPAM driver `name`.

    The call that releases each allocation is stored in the undo log under `owner`, a network or
    endpoint id. Requests are shielded from cancellation, because only the response identifies the
    pool or address to release. Any method may raise InvalidArgument or the errors of `send`.
    """

    def __init__(self, plugins: Plugins, undo_log: UndoLog, name: str, owner: str) -> None:
        self._plugins = plugins
        self._undo_log = undo_log
        self._name = name
        self._owner = owner
        self._capabilities = DriverCapabilities()

    async def request_pools(self, request: NetworkCreateRequest) -> list[PoolRecord]:
        """Return the pools of a new network with their gateways, IPv4 first."""
        check_pools(request)
        ipam, versions = request.IPAM or IPAM(), sorted(get_enabled_ip_versions(request))
        configs = [config for config in ipam.Config or () if config.Subnet]
        if self._name == NULL_DRIVER:
            if configs:
                raise InvalidArgument("the IPAM driver null takes no subnet")
            return [
                PoolRecord("", NULL_DRIVER, SubnetRecord(subnet=ALL_ADDRESSES[v])) for v in versions
            ]
        await self._read_capabilities()
        spaces = await send(
            self._plugins, self._build_call("GetDefaultAddressSpaces"), AddressSpaces
        )
        pools = []
        for version in versions:
            requested = [c for c in configs if get_ip_version(str(c.Subnet)) == version]
            for config in requested or [IPAMConfig()]:
                space, options = spaces.LocalDefaultAddressSpace, ipam.Options or {}
                pools.append(
                    await run_to_completion(self._request_pool(space, version, config, options))
                )
        return pools

    async def assign_addresses(
        self, network: NetworkRecord, settings: EndpointSettings
    ) -> EndpointSettings:
        """Assign an endpoint an address and a gateway for each IP version of its network."""
        static = settings.IPAMConfig or EndpointIPAMConfig()
        if self._name == NULL_DRIVER:
            if static.IPv4Address or static.IPv6Address:
                raise InvalidArgument("the IPAM driver null assigns no addresses: leave out --ip")
            return settings
        await self._read_capabilities()
        options = {}
        if self._capabilities.RequiresMACAddress:
            settings = with_mac(settings)
            options[MAC_OPTION] = settings.MacAddress
        gateways = {4: "", 6: ""}
        for version, requested_ip in ((4, static.IPv4Address or ""), (6, static.IPv6Address or "")):
            pools = [pool for pool in network.pools if _can_serve(pool, version, requested_ip)]
            for pool in pools:
                try:
                    address = await run_to_completion(
                        self._request_address(pool, requested_ip, options)
                    )
                except PluginRefused:  # the pool may be full
                    if pool is pools[-1]:
                        raise
                    continue
                settings = with_address(settings, *address)
                override = network.bridge and pool.subnet.auxiliary.get(GATEWAY_AUX_NAMES[version])
                gateways[version] = override or pool.subnet.gateway
                break
        return replace(settings, Gateway=gateways[4], IPv6Gateway=gateways[6])

    async def _read_capabilities(self) -> None:
        with suppress(PluginRefused):  # the method is optional
            call = self._build_call("GetCapabilities")
            self._capabilities = await send(self._plugins, call, DriverCapabilities)

    async def _request_pool(
        self, space: str, version: int, config: IPAMConfig, options: Mapping[str, str]
    ) -> PoolRecord:
        ip_range = config.IPRange or ""
        call = self._build_call(
            "RequestPool",
            AddressSpace=space,
            Pool=config.Subnet or "",
            SubPool=ip_range,
            Options=options,
            V6=version == 6,
        )
        await self._undo_log.flush(call)
        response = await send(self._plugins, call, PoolResponse)
        await self._record_undo(
            self._build_call("ReleasePool", PoolID=response.PoolID), call, Pool=response.Pool
        )
        with check_response(call):
            cidr, offered = parse_pool(response.Pool, version), response.Data.get(_GATEWAY, "")
            gateway = offered and parse_address(offered, cidr)[0]
        pool = PoolRecord(response.PoolID, space, SubnetRecord(subnet=cidr, ip_range=ip_range))
        auxiliary = {
            name: (await self._request_address(pool, address, {}))[0]
            for name, address in (config.AuxiliaryAddresses or {}).items()
        }
        if config.Gateway or not gateway:
            kind = {"RequestAddressType": _GATEWAY}
            gateway, _ = await self._request_address(pool, config.Gateway or "", kind)
        return replace(pool, subnet=replace(pool.subnet, gateway=gateway, auxiliary=auxiliary))

    async def _request_address(
        self, pool: PoolRecord, requested_ip: str, options: Mapping[str, str]
    ) -> tuple[str, int]:
        call = self._build_call(
            "RequestAddress", PoolID=pool.id, Address=requested_ip, Options=options
        )
        await self._undo_log.flush(call)
        response = await send(self._plugins, call, AddressResponse)
        with check_response(call):
            address = str(parse_ip(response.Address.partition("/")[0]))
            undo = self._build_call("ReleaseAddress", PoolID=pool.id, Address=address)
            # Only gateways may be shared. Reject other duplicates before storing the undo call,
            # which would release the address while its current owner still uses it.
            if _GATEWAY not in options.values() and self._undo_log.is_held(undo):
                raise ValueError(f"the address {address} is in use")
            await self._record_undo(undo, call, Address=address)
            return parse_address(response.Address, pool.subnet.subnet, requested_ip)

    async def _record_undo(self, undo: PluginCall, call: PluginCall, **result: str) -> None:
        needs_replay = self._capabilities.RequiresRequestReplay
        replay = replace(call, request=call.request | result) if needs_replay else None
        await self._undo_log.add(UndoRecord(self._owner, undo, replay))

    def _build_call(self, method: str, **fields: object) -> PluginCall:
        return PluginCall(self._name, IPAM_DRIVER, method, fields)


def _can_serve(pool: PoolRecord, version: int, requested_ip: str) -> bool:
    subnet = parse_cidr(pool.subnet.subnet)
    return subnet.version == version and (not requested_ip or parse_ip(requested_ip) in subnet)
