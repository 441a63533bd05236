"""Create a user-defined network of this machine."""

from __future__ import annotations

from contextlib import AsyncExitStack

from msgspec.structs import replace

from api.errors import Conflict, Forbidden, InvalidArgument
from api.ids import new_id
from api.types.networks import NetworkCreateRequest, NetworkCreateResponse
from engine.core.networks.network_options import NoSuchNetworkDriver, unknown_options
from engine.networks.config_only import configuration_record, configured
from engine.networks.env import NetworksEnv
from engine.networks.predefined import NAMES
from engine.networks.record import NetworkRecord
from engine.networks.subnets import choose_subnets


class NetworkExists(Conflict):
    """Another network has this name."""

    def __init__(self, name: str) -> None:
        super().__init__(f"network with name {name} already exists")


class PredefinedName(Forbidden):
    """The engine creates bridge, host and none itself."""

    def __init__(self, name: str) -> None:
        super().__init__(f"operation is not permitted on predefined {name} network")


async def create(env: NetworksEnv, wanted: NetworkCreateRequest) -> NetworkCreateResponse:
    """Create a network: record, interfaces and firewall rules. A failure leaves nothing.

    Errors:  InvalidArgument, NetworkExists, PredefinedName, NoSuchNetworkDriver, PoolOverlaps,
             PoolsExhausted, ConfigurationMissing, BadConfiguration, Internal; those of the driver.
    """
    _check(wanted)
    async with env.store.change_lock, AsyncExitStack() as undo:
        if env.store.has_name(wanted.Name):
            raise NetworkExists(wanted.Name)
        if wanted.ConfigOnly:
            record = configuration_record(env, wanted)
        else:
            record = await _record(env, configured(env, wanted))
        driver = env.drivers.of(record)
        undo.push_async_callback(env.store.drop, record)
        await env.store.put(record)
        ready = await driver.prepare(record)
        undo.push_async_callback(driver.remove, ready)
        if ready != record:
            await env.store.put(ready)
        undo.pop_all()
    env.events.publish("network", "create", record.id, {"name": record.name, "type": record.driver})
    unknown = [] if wanted.ConfigOnly else unknown_options(record.driver, record.options)
    warning = f"options without effect: {', '.join(unknown)}" if unknown else ""
    return NetworkCreateResponse(Id=record.id, Warning=warning)


def _check(wanted: NetworkCreateRequest) -> None:
    if not wanted.Name.strip():
        raise InvalidArgument("invalid network name: name is empty")
    if wanted.Name in {*NAMES, "default"}:
        raise PredefinedName(wanted.Name)
    if wanted.Scope not in {"", "local"} or (wanted.Ingress and not wanted.ConfigOnly):
        raise InvalidArgument("only networks of this machine are supported")
    if wanted.IPAM and wanted.IPAM.Driver not in {"", "default"}:
        raise NoSuchNetworkDriver(wanted.IPAM.Driver)


async def _record(env: NetworksEnv, wanted: NetworkCreateRequest) -> NetworkRecord:
    network_id = new_id()
    driver = wanted.Driver or "bridge"
    defaults = env.settings.current.default_network_opts.get(driver, {})
    options = {**defaults, **(wanted.Options or {})}
    parsed = env.drivers.get(driver).options(replace(wanted, Options=options), network_id)
    return NetworkRecord(
        id=network_id,
        name=wanted.Name,
        driver=driver,
        created_ns=env.events.now_ns(),
        bridge=parsed.bridge,
        parent=parsed.parent,
        mode=parsed.mode,
        subnets=await choose_subnets(env, wanted, without_gateway=parsed.isolated),
        ipv4=wanted.EnableIPv4 is not False,
        ipv6=bool(wanted.EnableIPv6),
        internal=wanted.Internal,
        attachable=wanted.Attachable,
        icc=parsed.icc,
        masquerade=parsed.masquerade,
        mtu=parsed.mtu,
        host_ip=parsed.host_ip,
        prefix=parsed.prefix,
        routed=list(parsed.routed),
        unprotected=list(parsed.unprotected),
        isolated=list(parsed.isolated),
        inhibit_ipv4=parsed.inhibit_ipv4,
        options=options,
        labels=dict(wanted.Labels or {}),
        ipam_options=dict((wanted.IPAM.Options if wanted.IPAM else None) or {}),
        config_from=wanted.ConfigFrom.Network if wanted.ConfigFrom else "",
    )
