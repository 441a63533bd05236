"""The networks that are always there: bridge, host and none."""

from __future__ import annotations

from ipaddress import ip_address, ip_interface, ip_network

import msgspec

from api.addresses import first_address, free_subnet, overlaps
from api.errors import InvalidArgument
from api.node_networks import NODE_NETWORKS
from engine.networks.bridge import bridge_spec
from engine.networks.env import NetworksEnv
from engine.networks.record import ROUTERS, NetworkRecord, SubnetRecord
from engine.networks.subnets import free
from engine.settings import NO_BRIDGE, Settings

NAMES = frozenset(NODE_NETWORKS)
_DRIVERS = {"host": "host", "none": "null"}


async def ensure_predefined(env: NetworksEnv) -> None:
    """Store the three predefined networks, the bridge with the present settings.

    With the bridge "none" there is no default network. An existing one is removed, or, if
    containers use it, kept until the next start.
    Errors:  Internal, RouterOutside.
    """
    for name, driver in _DRIVERS.items():
        if env.store.find(name) is None:
            now = env.events.now_ns()
            network_id = NODE_NETWORKS[name]
            await env.store.put(
                NetworkRecord(id=network_id, name=name, driver=driver, created_ns=now)
            )
    known = env.store.find("bridge")
    if env.settings.current.bridge == NO_BRIDGE:
        if known is not None and not env.store.sandboxes_on(known.id):
            await _drop_default_bridge(env, known)
        return
    fresh = await _default_bridge(env, known)
    if fresh != known:
        await env.store.put(fresh)


async def _drop_default_bridge(env: NetworksEnv, known: NetworkRecord) -> None:
    await env.store.drop(known)
    await env.links.remove_bridge(bridge_spec(known))


async def _default_bridge(env: NetworksEnv, known: NetworkRecord | None) -> NetworkRecord:
    settings = env.settings.current
    base = known or NetworkRecord(
        id=NODE_NETWORKS["bridge"],
        name="bridge",
        driver="bridge",
        created_ns=env.events.now_ns(),
    )
    subnets = [await _subnet4(env, known)]
    if settings.bip6:
        subnets.append(_from_bip(settings.bip6, settings.fixed_cidr_v6))
    elif settings.ipv6:
        subnets.append(_subnet6(env, known))
    return msgspec.structs.replace(
        base,
        bridge=settings.bridge,
        subnets=[_with_router(each, settings) for each in subnets],
        ipv6=bool(settings.bip6) or settings.ipv6,
        icc=settings.icc,
        masquerade=settings.ip_masq,
        mtu=settings.mtu,
        options={
            "com.docker.network.bridge.default_bridge": "true",
            "com.docker.network.bridge.enable_icc": str(settings.icc).lower(),
            "com.docker.network.bridge.enable_ip_masquerade": str(settings.ip_masq).lower(),
            "com.docker.network.bridge.host_binding_ipv4": settings.default_host_ip or "0.0.0.0",  # noqa: S104  (what inspect shows)
            "com.docker.network.bridge.name": settings.bridge,
            "com.docker.network.driver.mtu": str(settings.mtu),
        },
    )


class RouterOutside(InvalidArgument):
    """The default gateway of the settings is in no subnet of the default bridge."""

    def __init__(self, key: str, address: str, subnet: str) -> None:
        super().__init__(f"{key}: {address} is not in the default bridge's subnet {subnet}")


def _with_router(subnet: SubnetRecord, settings: Settings) -> SubnetRecord:
    """Return the subnet with the default gateway of the settings. Errors: RouterOutside."""
    network = ip_network(subnet.subnet)
    key, address = {
        4: ("default-gateway", settings.default_gateway),
        6: ("default-gateway-v6", settings.default_gateway_v6),
    }[network.version]
    if address and ip_address(address) not in network:
        raise RouterOutside(key, address, subnet.subnet)
    auxiliary = {ROUTERS[network.version]: address} if address else {}
    return msgspec.structs.replace(subnet, auxiliary=auxiliary)


async def _subnet4(env: NetworksEnv, known: NetworkRecord | None) -> SubnetRecord:
    """Choose the bridge's subnet: bip, its former one, the interface's, or a free one."""
    settings = env.settings.current
    if settings.bip:
        return _from_bip(settings.bip, settings.fixed_cidr)
    used = await env.links.host_subnets([settings.bridge])
    used += [
        each.subnet
        for network in env.store.all()
        if network.name != "bridge"
        for each in network.subnets
    ]
    if known and known.subnets and known.bridge == settings.bridge:
        before = known.subnets[0]
        is_tied = any(
            known.id == e.network_id for b in env.store.all_sandboxes() for e in b.endpoints
        )
        if is_tied or not overlaps(before.subnet, used):
            return msgspec.structs.replace(before, ip_range=settings.fixed_cidr)
    for address in await env.links.bridge_addresses(settings.bridge):
        if ip_interface(address).version == 4 and not overlaps(address, used):
            return _from_bip(address, settings.fixed_cidr)
    pools = [(pool.base, pool.size) for pool in settings.address_pools if ":" not in pool.base]
    subnet = free_subnet(pools, used)
    return SubnetRecord(subnet=subnet, gateway=first_address(subnet), ip_range=settings.fixed_cidr)


def _subnet6(env: NetworksEnv, known: NetworkRecord | None) -> SubnetRecord:
    """Choose the bridge's IPv6 subnet: fixed-cidr-v6, its former one, or a free one."""
    fixed = env.settings.current.fixed_cidr_v6
    if fixed:
        return SubnetRecord(subnet=fixed, gateway=first_address(fixed))
    former = [each for each in (known.subnets if known else ()) if ":" in each.subnet]
    used = [each.subnet for network in env.store.all() for each in network.subnets]
    return former[0] if former else free(env, 6, used)


def _from_bip(bip: str, ip_range: str) -> SubnetRecord:
    interface = ip_interface(bip)
    return SubnetRecord(subnet=str(interface.network), gateway=str(interface.ip), ip_range=ip_range)
