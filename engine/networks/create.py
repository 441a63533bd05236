"""Create a user-defined local network."""

from __future__ import annotations

from contextlib import AsyncExitStack

from msgspec.structs import replace

from api.errors import Conflict, Forbidden, InvalidArgument
from api.ids import new_id
from api.types.networks import NetworkCreateRequest, NetworkCreateResponse
from engine.core.networks.network_options import NoSuchNetworkDriver, find_unknown_options
from engine.networks.config_only import build_config_only_record, merge_config_from
from engine.networks.env import NetworksEnv
from engine.networks.predefined import PREDEFINED_NAMES
from engine.networks.record import NetworkRecord
from engine.networks.subnets import choose_subnets


class NetworkExists(Conflict):
    """Another network has this name."""

    def __init__(self, name: str) -> None:
        super().__init__(f"network with name {name} already exists")


class ReservedNetworkName(Forbidden):
    """The name is reserved for a predefined network: bridge, host or none."""

    def __init__(self, name: str) -> None:
        super().__init__(f"operation is not permitted on predefined {name} network")


async def create(
    env: NetworksEnv, request: NetworkCreateRequest, owner: str = ""
) -> NetworkCreateResponse:
    """Create a network with its record, interfaces and firewall rules; roll back on failure.

    Errors:  InvalidArgument, NetworkExists, ReservedNetworkName, NoSuchNetworkDriver,
             PoolOverlaps, PoolsExhausted, ConfigNetworkNotFound, InvalidConfigNetwork, Internal;
             errors of the driver.
    """
    _validate(request)
    async with env.store.change_lock, AsyncExitStack() as undo:
        if env.store.has_name(request.Name):
            raise NetworkExists(request.Name)
        if request.ConfigOnly:
            record = build_config_only_record(env, request)
        else:
            record = await _build_record(env, merge_config_from(env, request))
        record = replace(record, owner=owner)
        driver = env.drivers.for_network(record)
        undo.push_async_callback(env.store.drop, record)
        await env.store.put(record)
        prepared = await driver.prepare(record)
        undo.push_async_callback(driver.remove, prepared)
        if prepared != record:
            await env.store.put(prepared)
        undo.pop_all()
    attributes = {"name": record.name, "type": record.driver}
    env.events.publish("network", "create", record.id, attributes, owner=record.stack)
    unknown_options = (
        [] if request.ConfigOnly else find_unknown_options(record.driver, record.options)
    )
    warning = f"options without effect: {', '.join(unknown_options)}" if unknown_options else ""
    return NetworkCreateResponse(Id=record.id, Warning=warning)


def _validate(request: NetworkCreateRequest) -> None:
    if not request.Name.strip():
        raise InvalidArgument("invalid network name: name is empty")
    if request.Name in {*PREDEFINED_NAMES, "default"}:
        raise ReservedNetworkName(request.Name)
    if request.Scope not in {"", "local"} or (request.Ingress and not request.ConfigOnly):
        raise InvalidArgument("only networks of this machine are supported")
    if request.IPAM and request.IPAM.Driver not in {"", "default"}:
        raise NoSuchNetworkDriver(request.IPAM.Driver)


async def _build_record(env: NetworksEnv, request: NetworkCreateRequest) -> NetworkRecord:
    network_id = new_id()
    driver = request.Driver or "bridge"
    defaults = env.settings.current.default_network_opts.get(driver, {})
    options = {**defaults, **(request.Options or {})}
    resolved_options = env.drivers.get(driver).resolve_options(
        replace(request, Options=options), network_id
    )
    return NetworkRecord(
        id=network_id,
        name=request.Name,
        driver=driver,
        created_ns=env.events.now_ns(),
        bridge=resolved_options.bridge,
        parent=resolved_options.parent,
        mode=resolved_options.mode,
        subnets=await choose_subnets(env, request, without_gateway=resolved_options.isolated),
        ipv4=request.EnableIPv4 is not False,
        ipv6=bool(request.EnableIPv6),
        internal=request.Internal,
        attachable=request.Attachable,
        icc=resolved_options.icc,
        masquerade=resolved_options.masquerade,
        mtu=resolved_options.mtu,
        host_ip=resolved_options.host_ip,
        prefix=resolved_options.prefix,
        routed=list(resolved_options.routed),
        unprotected=list(resolved_options.unprotected),
        isolated=list(resolved_options.isolated),
        inhibit_ipv4=resolved_options.inhibit_ipv4,
        options=options,
        labels=dict(request.Labels or {}),
        ipam_options=dict((request.IPAM.Options if request.IPAM else None) or {}),
        config_from=request.ConfigFrom.Network if request.ConfigFrom else "",
    )
