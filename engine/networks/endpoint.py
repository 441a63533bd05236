"""Create endpoints: a container's addresses and names on a network."""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from engine.networks.addresses import find_address_in_subnet, release_addresses
from engine.networks.core.link_names import host_link_name, parse_mac
from engine.networks.core.network_options import parse_interface_name
from engine.networks.dns_names import DEFAULT_BRIDGE, build_dns_names
from engine.networks.driver import EndpointOwner
from engine.networks.env import NetworksEnv
from engine.networks.link import to_link_local_cidr
from engine.networks.record import EndpointRecord, NetworkRecord
from engine.runtime.core.sysctls import endpoint_sysctls
from skep.api.addresses import AddressOutside, AddressTaken, Subnet, SubnetFull
from skep.api.behavior_changes.v0_4 import INVALID_CONTAINER_OPTIONS
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Forbidden, InvalidArgument
from skep.api.ids import new_id
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings


class StaticAddressForbidden(InvalidArgument):
    """The default bridge does not support static IP addresses."""

    def __init__(self) -> None:
        super().__init__("user specified IP address is supported on user defined networks only")


class ConfigOnlyConnectRefused(Forbidden):
    """Containers cannot connect to a config-only network."""

    def __init__(self) -> None:
        super().__init__("cannot create endpoint on configuration-only network")


class AliasesUnsupported(InvalidArgument):
    """The default bridge has no DNS, so it does not support aliases."""

    def __init__(self) -> None:
        super().__init__("network-scoped aliases are only supported for user-defined networks")


async def create_endpoint(
    env: NetworksEnv,
    network: NetworkRecord,
    owner: EndpointOwner,
    name: str,
    requested: EndpointSettings,
    taken_names: Collection[str] = (),
) -> EndpointRecord:
    """Create an endpoint and allocate its addresses; `release_endpoint` releases them.

    `name` is the interface's name in the container; a plugin may choose another that is not among
    `taken_names`. If no address is free, this waits for any sandboxes that are being closed to
    release their addresses.
    Errors:  ConfigOnlyConnectRefused, StaticAddressForbidden, AddressTaken, AddressOutside,
             SubnetFull, InvalidArgument; errors of the network's driver.
    """
    while True:
        try:
            endpoint = _build_endpoint(env, network, owner, name, requested)
            if network.uses_plugins and (plugins := env.drivers.plugins):
                return await plugins.create_endpoint(network, owner, endpoint, taken_names)
            driver = env.drivers.for_network(network)
            return replace(endpoint, settings=driver.assign_addresses(network, endpoint.settings))
        except (AddressTaken, SubnetFull):
            if not await env.store.wait_for_release():
                raise


def check_endpoint_settings(
    env: NetworksEnv, network: NetworkRecord, requested: EndpointSettings
) -> None:
    """Reject settings with which the container could never start. Errors: as `create_endpoint`."""
    if network.configuration is not None:
        raise ConfigOnlyConnectRefused
    if network.name == DEFAULT_BRIDGE and requested.Aliases:
        raise AliasesUnsupported
    if requested.MacAddress:
        parse_mac(requested.MacAddress)
    endpoint_sysctls(requested.DriverOpts or {}, network.prefix)
    parse_interface_name(requested.DriverOpts or {})
    pool_subnets = [Subnet(pool.subnet.subnet) for pool in network.pools]
    subnets = pool_subnets or env.store.subnets(network.id)
    ipam = requested.IPAMConfig or EndpointIPAMConfig()
    for version, static_ip in ((4, ipam.IPv4Address), (6, ipam.IPv6Address)):
        if not static_ip:
            continue
        if network.name == DEFAULT_BRIDGE:
            raise StaticAddressForbidden
        if not any(
            subnet.version == version and subnet.is_assignable(static_ip) for subnet in subnets
        ):
            raise AddressOutside(static_ip, ", ".join(str(subnet.network) for subnet in subnets))
    env.drivers.for_network(network).check(network, requested)


def check_link_local_addresses(requested: EndpointSettings, level: CompatibilityLevel) -> None:
    """Reject a new endpoint whose `LinkLocalIPs` are not link-local. Errors: InvalidArgument."""
    errors = list_link_local_errors(requested)
    if errors and not INVALID_CONTAINER_OPTIONS.is_disabled_at(level):
        raise InvalidArgument(errors[0])


def list_link_local_errors(requested: EndpointSettings) -> list[str]:
    """Return a message about the first of `LinkLocalIPs` that is not link-local, if any."""
    for address in (requested.IPAMConfig or EndpointIPAMConfig()).LinkLocalIPs or ():
        if not to_link_local_cidr(address):
            return [f"provided link local IP is not link local: {address[:64]}"]
    return []


def release_endpoint(env: NetworksEnv, endpoint: EndpointRecord) -> None:
    """Release an endpoint's addresses, if they are in use."""
    release_addresses(env.store, endpoint.network_id, endpoint.settings)
    if env.drivers.plugins:
        env.drivers.plugins.release_endpoint(endpoint)


def claim_endpoint(env: NetworksEnv, endpoint: EndpointRecord) -> None:
    """After a restart, mark an endpoint's addresses as used. Errors: AddressTaken."""
    for subnet in env.store.subnets(endpoint.network_id):
        if address := find_address_in_subnet(subnet, endpoint.settings):
            subnet.claim(address)


def _build_endpoint(
    env: NetworksEnv,
    network: NetworkRecord,
    owner: EndpointOwner,
    name: str,
    requested: EndpointSettings,
) -> EndpointRecord:
    check_endpoint_settings(env, network, requested)
    driver = env.drivers.for_network(network)
    settings = replace(requested, NetworkID=network.id, EndpointID=new_id())
    names = build_dns_names(owner.container_id, owner.name, owner.hostname, requested.Aliases or [])
    return EndpointRecord(
        network_id=network.id,
        network_name=env.store.reference(network),
        link=host_link_name(owner.container_id, network.id) if driver.has_host_end else "",
        name=name,
        settings=replace(settings, DNSNames=None if network.name == DEFAULT_BRIDGE else names),
    )
