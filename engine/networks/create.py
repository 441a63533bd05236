"""Create a user-defined local network."""

from __future__ import annotations

from contextlib import AsyncExitStack

from msgspec import Struct
from msgspec.structs import replace

from engine.networks.config_only import build_config_only_record, merge_config_from
from engine.networks.core.network_options import NetworkOptions, find_unknown_options
from engine.networks.env import NetworksEnv
from engine.networks.predefined import PREDEFINED_NAMES
from engine.networks.record import NetworkRecord, PoolRecord, SubnetRecord
from engine.networks.subnets import PoolOverlaps, choose_subnets
from skep.api.addresses import overlaps
from skep.api.errors import Conflict, Forbidden, InvalidArgument
from skep.api.ids import new_id
from skep.api.types.networks import NetworkCreateRequest, NetworkCreateResponse


class NetworkExists(Conflict):
    """Another network has this name."""

    def __init__(self, name: str) -> None:
        super().__init__(f"network with name {name} already exists")


class ReservedNetworkName(Forbidden):
    """The name is reserved for a predefined network: bridge, host or none."""

    def __init__(self, name: str) -> None:
        super().__init__(f"operation is not permitted on predefined {name} network")


class NetworkIdentity(Struct, frozen=True):
    """A new network's id and owning stack, and whether it is a node's copy of a swarm network."""

    id: str
    owner: str = ""
    is_swarm_copy: bool = False


async def create(
    env: NetworksEnv, request: NetworkCreateRequest, owner: str = ""
) -> NetworkCreateResponse:
    """Create a network with its record, interfaces and firewall rules; roll back on failure.

    Errors:  InvalidArgument, NetworkExists, ReservedNetworkName, NoSuchNetworkDriver,
             PoolOverlaps, PoolsExhausted, ConfigNetworkNotFound, InvalidConfigNetwork, Internal;
             errors of the driver.
    """
    _validate(request)
    identity = NetworkIdentity(new_id(), owner)
    _check_name_available(env, request, identity)
    if request.ConfigOnly:
        record = replace(build_config_only_record(env, request), owner=owner)
        async with env.store.change_lock:
            _check_name_available(env, request, identity)
            await _store_and_set_up(env, record)
    else:
        record = await create_network(env, merge_config_from(env, request), identity)
    attributes = {"name": record.name, "type": record.driver}
    env.events.publish("network", "create", record.id, attributes, owner=record.stack)
    skip_option_check = request.ConfigOnly or record.is_remote
    unknown_options = (
        [] if skip_option_check else find_unknown_options(record.driver, record.options)
    )
    if request.IPAM and not get_ipam_driver(request):  # the default IPAM driver has no options
        unknown_options = [*unknown_options, *(request.IPAM.Options or ())]
    warning = f"options without effect: {', '.join(unknown_options)}" if unknown_options else ""
    return NetworkCreateResponse(Id=record.id, Warning=warning)


def _validate(request: NetworkCreateRequest) -> None:
    if not request.Name.strip():
        raise InvalidArgument("invalid network name: name is empty")
    if request.Name in {*PREDEFINED_NAMES, "default"}:
        raise ReservedNetworkName(request.Name)
    if request.Scope not in {"", "local"} or (request.Ingress and not request.ConfigOnly):
        raise InvalidArgument("only networks of this machine are supported")


def requires_plugin(env: NetworksEnv, request: NetworkCreateRequest) -> bool:
    """Return whether a request uses a network driver or IPAM driver that is not built in."""
    return bool(get_ipam_driver(request)) or not env.drivers.is_built_in(request.Driver or "bridge")


def get_ipam_driver(request: NetworkCreateRequest) -> str:
    """Return the name of a request's IPAM driver; "" for the default."""
    return request.IPAM.Driver if request.IPAM and request.IPAM.Driver != "default" else ""


async def create_network(
    env: NetworksEnv, request: NetworkCreateRequest, identity: NetworkIdentity
) -> NetworkRecord:
    """Create a network from a request that has already been merged with its config-only network.

    Plugins are called outside the store's lock, so that they cannot block other networks.
    Errors:  as `create`.
    """
    async with AsyncExitStack() as undo:
        pools: list[PoolRecord] = []
        if requires_plugin(env, request):
            plugins = await env.drivers.load_plugins(get_ipam_driver(request) or request.Driver)
            request = await plugins.resolve_plugins(request)
            undo.push_async_callback(plugins.release_network, identity.id)
            pools = await plugins.request_pools(request, identity.id)
        async with env.store.change_lock:
            _check_name_available(env, request, identity)
            record = await _build_record(env, request, identity, pools)
            if not record.is_remote:
                await _store_and_set_up(env, record)
        if record.is_remote:
            await _create_remote_network(env, record)
        undo.pop_all()
    return record


def _check_name_available(
    env: NetworksEnv, request: NetworkCreateRequest, identity: NetworkIdentity
) -> None:
    # A node's copy of a swarm network is looked up by id, so it may share a local network's name.
    if not identity.is_swarm_copy and env.store.has_name(request.Name):
        raise NetworkExists(request.Name)


async def _store_and_set_up(env: NetworksEnv, record: NetworkRecord) -> None:
    """Store a network before setting it up, so that `restore` can finish after a crash."""
    driver = env.drivers.for_network(record)
    async with AsyncExitStack() as undo:
        undo.push_async_callback(env.store.drop, record)
        await env.store.put(record)
        prepared = await driver.prepare(record)
        undo.push_async_callback(driver.remove, prepared)
        if prepared != record:
            await env.store.put(prepared)
        undo.pop_all()


async def _create_remote_network(env: NetworksEnv, record: NetworkRecord) -> None:
    """Create a network in its plugin, then store it. `restore` undoes an interrupted creation."""
    async with AsyncExitStack() as undo:
        env.store.pending[record.id] = record
        try:
            await env.drivers.for_network(record).prepare(record)
            undo.push_async_callback(env.store.drop, record)
            await env.store.put(record)
        finally:
            del env.store.pending[record.id]
        undo.pop_all()


def _select_subnets(env: NetworksEnv, pools: list[PoolRecord]) -> list[SubnetRecord]:
    """Return the pools' subnets, omitting /0 subnets. Errors: PoolOverlaps."""
    subnets = [pool.subnet for pool in pools if not pool.subnet.subnet.endswith("/0")]
    if any(overlaps(subnet.subnet, env.store.list_used_subnets()) for subnet in subnets):
        raise PoolOverlaps
    return subnets


async def _build_record(
    env: NetworksEnv,
    request: NetworkCreateRequest,
    identity: NetworkIdentity,
    pools: list[PoolRecord],
) -> NetworkRecord:
    driver = request.Driver or "bridge"
    is_remote = not env.drivers.is_built_in(driver)
    defaults = env.settings.current.default_network_opts.get(driver, {})
    options = {**defaults, **(request.Options or {})}
    resolved_options = (
        NetworkOptions()
        if is_remote
        else env.drivers.get(driver).resolve_options(replace(request, Options=options), identity.id)
    )
    subnets = (
        _select_subnets(env, pools)
        if pools
        else await choose_subnets(env, request, without_gateway=resolved_options.isolated)
    )
    if resolved_options.bridge and len(subnets) < len(pools):
        raise InvalidArgument(
            f"a bridge needs a subnet, but the IPAM driver {get_ipam_driver(request)} gives none"
        )
    return NetworkRecord(
        id=identity.id,
        owner=identity.owner,
        is_instance=identity.is_swarm_copy,
        is_remote=is_remote,
        ipam_driver=get_ipam_driver(request),
        pools=pools,
        name=request.Name,
        driver=driver,
        created_ns=env.events.now_ns(),
        bridge=resolved_options.bridge,
        parent=resolved_options.parent,
        mode=resolved_options.mode,
        subnets=subnets,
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
