"""The predefined networks: bridge, host and none."""

from __future__ import annotations

from ipaddress import ip_address, ip_interface, ip_network

import msgspec

from engine.networks.bridge import build_bridge_spec
from engine.networks.env import NetworksEnv
from engine.networks.record import GATEWAY_AUX_NAMES, NetworkRecord, SubnetRecord
from engine.networks.subnets import allocate_subnet
from engine.settings import NO_BRIDGE, Settings
from skep.api.addresses import find_free_subnet, first_address, overlaps
from skep.api.errors import InvalidArgument
from skep.api.node_networks import PREDEFINED_NETWORK_IDS

PREDEFINED_NAMES = frozenset(PREDEFINED_NETWORK_IDS)
_DRIVERS = {"host": "host", "none": "null"}


async def ensure_predefined(env: NetworksEnv) -> None:
    """Create the predefined networks, and apply the daemon settings to the default bridge.

    With `--bridge=none` there is no default bridge. An existing default bridge is removed, unless
    containers use it; in that case it is kept until the next daemon startup.
    Errors:  Internal, GatewayOutsideSubnet.
    """
    for name, driver in _DRIVERS.items():
        if env.store.find(name) is None:
            now_ns = env.events.now_ns()
            network_id = PREDEFINED_NETWORK_IDS[name]
            await env.store.put(
                NetworkRecord(id=network_id, name=name, driver=driver, created_ns=now_ns)
            )
    stored = env.store.find("bridge")
    if env.settings.current.bridge == NO_BRIDGE:
        if stored is not None and not env.store.list_attached_sandboxes(stored.id):
            await env.store.drop(stored)
            await env.links.remove_bridge(build_bridge_spec(stored))
        return
    updated = await _build_default_bridge(env, stored)
    if updated != stored:
        await env.store.put(updated)


async def _build_default_bridge(env: NetworksEnv, stored: NetworkRecord | None) -> NetworkRecord:
    settings = env.settings.current
    base = stored or NetworkRecord(
        id=PREDEFINED_NETWORK_IDS["bridge"],
        name="bridge",
        driver="bridge",
        created_ns=env.events.now_ns(),
    )
    subnets = [await _choose_ipv4_subnet(env, stored)]
    if settings.bip6:
        subnets.append(_parse_bip(settings.bip6, settings.fixed_cidr_v6))
    elif settings.ipv6:
        subnets.append(await _choose_ipv6_subnet(env, stored))
    return msgspec.structs.replace(
        base,
        bridge=settings.bridge,
        subnets=[_with_default_gateway(subnet, settings) for subnet in subnets],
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


class GatewayOutsideSubnet(InvalidArgument):
    """The configured default gateway is outside the default bridge's subnet."""

    def __init__(self, key: str, address: str, subnet: str) -> None:
        super().__init__(f"{key}: {address} is not in the default bridge's subnet {subnet}")


def _with_default_gateway(subnet: SubnetRecord, settings: Settings) -> SubnetRecord:
    """Return the subnet with the configured default gateway. Errors: GatewayOutsideSubnet."""
    network = ip_network(subnet.subnet)
    key, address = {
        4: ("default-gateway", settings.default_gateway),
        6: ("default-gateway-v6", settings.default_gateway_v6),
    }[network.version]
    if address and ip_address(address) not in network:
        raise GatewayOutsideSubnet(key, address, subnet.subnet)
    auxiliary = {GATEWAY_AUX_NAMES[network.version]: address} if address else {}
    return msgspec.structs.replace(subnet, auxiliary=auxiliary)


async def _choose_ipv4_subnet(env: NetworksEnv, stored: NetworkRecord | None) -> SubnetRecord:
    """Choose the default bridge's IPv4 subnet.

    In order of preference: `--bip`, the previous subnet, the subnet that is configured on the
    interface, `--fixed-cidr`, and a free subnet from the address pools. A subnet outside
    `--fixed-cidr` is skipped, because it would leave no addresses for containers.
    """
    settings = env.settings.current
    if settings.bip:
        return _parse_bip(settings.bip, settings.fixed_cidr)

    def is_usable(subnet: str) -> bool:
        has_addresses = not settings.fixed_cidr or overlaps(subnet, [settings.fixed_cidr])
        return has_addresses and not overlaps(subnet, used_subnets)

    used_subnets = await env.links.list_host_subnets([settings.bridge])
    used_subnets += [
        subnet.subnet
        for network in env.store.unfiltered.all()
        if network.name != "bridge"
        for subnet in network.subnets
    ]
    if stored and stored.subnets and stored.bridge == settings.bridge:
        previous = stored.subnets[0]
        is_in_use = any(
            stored.id == endpoint.network_id
            for sandbox in env.store.all_sandboxes()
            for endpoint in sandbox.endpoints
        )
        if is_in_use or is_usable(previous.subnet):
            return msgspec.structs.replace(previous, ip_range=settings.fixed_cidr)
    for address in await env.links.list_bridge_addresses(settings.bridge):
        if ip_interface(address).version == 4 and is_usable(address):
            return _parse_bip(address, settings.fixed_cidr)
    pools = [(pool.base, pool.size) for pool in settings.address_pools if ":" not in pool.base]
    subnet = find_free_subnet(pools, used_subnets)
    if not is_usable(subnet):
        subnet = settings.fixed_cidr
    return SubnetRecord(subnet=subnet, gateway=first_address(subnet), ip_range=settings.fixed_cidr)


async def _choose_ipv6_subnet(env: NetworksEnv, stored: NetworkRecord | None) -> SubnetRecord:
    """Choose the IPv6 subnet: `--fixed-cidr-v6`, else the previous subnet, else a free one."""
    fixed_cidr = env.settings.current.fixed_cidr_v6
    if fixed_cidr:
        return SubnetRecord(subnet=fixed_cidr, gateway=first_address(fixed_cidr))
    previous = [subnet for subnet in (stored.subnets if stored else ()) if ":" in subnet.subnet]
    if previous:
        return previous[0]
    used_subnets = await env.links.list_host_subnets([env.settings.current.bridge])
    used_subnets += [
        subnet.subnet for network in env.store.unfiltered.all() for subnet in network.subnets
    ]
    return allocate_subnet(env, 6, used_subnets)


def _parse_bip(bip: str, ip_range: str) -> SubnetRecord:
    """Return the subnet for a bridge IP in CIDR form, as in `--bip`."""
    interface = ip_interface(bip)
    return SubnetRecord(subnet=str(interface.network), gateway=str(interface.ip), ip_range=ip_range)
