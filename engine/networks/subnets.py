"""Choose the subnets of a new network: as requested (`--subnet`), or from the address pools."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from itertools import combinations

from msgspec.structs import replace

from engine.networks.env import NetworksEnv
from engine.networks.record import LOCAL, NetworkRecord, SubnetRecord
from skep.api.addresses import first_address, overlaps, parse_cidr, parse_ip
from skep.api.errors import Forbidden, InvalidArgument
from skep.api.ids import new_id
from skep.api.subnet_choice import find_subnet_avoiding
from skep.api.types.networks import IPAM, IPAMConfig, NetworkCreateRequest

_FAMILY_NAMES = {4: "IPv4", 6: "IPv6"}


class PoolOverlaps(Forbidden):
    """A requested subnet overlaps with a subnet of another network."""

    def __init__(self) -> None:
        super().__init__("invalid pool request: Pool overlaps with other one on this address space")


class InvalidPool(InvalidArgument):
    """An IPAM pool is invalid."""

    def __init__(self, field: str, value: str, reason: str) -> None:
        super().__init__(f"invalid network config:\ninvalid {field} {value}: {reason}")


def check_pools(request: NetworkCreateRequest) -> None:
    """Reject invalid pools, without checking whether they are free. Errors: InvalidPool."""
    versions = get_enabled_ip_versions(request)
    for pool in (request.IPAM or IPAM()).Config or []:
        if pool.Subnet:
            _parse_pool(pool, versions)


async def choose_subnets(
    env: NetworksEnv, request: NetworkCreateRequest, without_gateway: Collection[int] = ()
) -> list[SubnetRecord]:
    """Return the subnets of a network, IPv4 first.

    For the IP versions in `without_gateway`, no gateway address is reserved unless it is requested.
    Errors:  InvalidPool, PoolOverlaps, PoolsExhausted.
    """
    versions = get_enabled_ip_versions(request)
    used = env.store.list_used_subnets()
    subnets = []
    subnets_with_explicit_gateway: set[str] = set()
    for pool in (request.IPAM or IPAM()).Config or []:
        if not pool.Subnet:
            continue
        record = _parse_pool(pool, versions)
        if overlaps(record.subnet, used):
            raise PoolOverlaps
        used.append(record.subnet)
        subnets_with_explicit_gateway |= {record.subnet} if pool.Gateway else set()
        subnets.append(record)
    host_subnets = await env.links.list_host_subnets()
    for version in versions:
        if not any(ip_network(subnet.subnet).version == version for subnet in subnets):
            subnets.append(allocate_subnet(env, version, [*used, *host_subnets]))
    subnets = [
        replace(subnet, gateway="")
        if ip_network(subnet.subnet).version in without_gateway
        and subnet.subnet not in subnets_with_explicit_gateway
        else subnet
        for subnet in subnets
    ]
    return sorted(subnets, key=lambda subnet: ip_network(subnet.subnet).version)


def get_enabled_ip_versions(request: NetworkCreateRequest) -> set[int]:
    """Return the IP versions of a new network. Errors: InvalidArgument."""
    versions = {
        *([4] if request.EnableIPv4 is not False else []),
        *([6] if request.EnableIPv6 else []),
    }
    if not versions:
        raise InvalidArgument("IPv4 or IPv6 must be enabled")
    return versions


def allocate_subnet(env: NetworksEnv, version: int, used: list[str]) -> SubnetRecord:
    """Return a subnet that is not in use. Errors: PoolsExhausted."""
    pools = [
        (pool.base, pool.size)
        for pool in env.settings.current.address_pools
        if ip_network(pool.base).version == version
    ]
    if version == 6 and not pools:
        # No pool is configured: use a random unique local prefix (RFC 4193).
        pools = [(f"fd{new_id()[:2]}:{new_id()[:4]}:{new_id()[:4]}::/48", 64)]
    subnet = find_subnet_avoiding(pools, used, env.store.avoided_subnets)
    return SubnetRecord(subnet=subnet, gateway=first_address(subnet))


def _parse_pool(pool: IPAMConfig, versions: set[int]) -> SubnetRecord:
    network = _parse_cidr_block("subnet", str(pool.Subnet))
    if network.version not in versions:
        family = _FAMILY_NAMES[network.version]
        raise InvalidPool("subnet", str(network), f"{family} has not been enabled for this network")
    ip_range = ""
    if pool.IPRange:
        block = _parse_cidr_block("ip-range", pool.IPRange)
        if block.version != network.version:
            family = _FAMILY_NAMES[network.version]
            raise InvalidPool("ip-range", str(block), f"parent subnet is an {family} block")
        if block.network_address not in network or block.prefixlen < network.prefixlen:
            reason = f"parent subnet {network} doesn't contain ip-range"
            raise InvalidPool("ip-range", str(block), reason)
        ip_range = str(block)
    gateway = _parse_address("gateway", pool.Gateway, network) if pool.Gateway else ""
    auxiliary = {
        key: _parse_address("auxiliary address", value, network)
        for key, value in (pool.AuxiliaryAddresses or {}).items()
    }
    return SubnetRecord(
        subnet=str(network),
        gateway=gateway or _find_first_free_address(network, set(auxiliary.values())),
        ip_range=ip_range,
        auxiliary=auxiliary,
        is_chosen_by_user=True,
    )


def _find_first_free_address(network: IPv4Network | IPv6Network, taken: set[str]) -> str:
    first = ip_address(first_address(str(network)))
    candidates = (str(first + offset) for offset in range(len(taken) + 1))
    return next(candidate for candidate in candidates if candidate not in taken)


def _parse_cidr_block(field: str, text: str) -> IPv4Network | IPv6Network:
    try:
        network = parse_cidr(text)
    except ValueError as error:
        raise InvalidPool(field, text, "invalid CIDR block notation") from error
    if "/" not in text:
        raise InvalidPool(field, text, "invalid CIDR block notation")
    if str(ip_address(text.split("/", maxsplit=1)[0])) != str(network.network_address):
        raise InvalidPool(field, text, f"it should be {network}")
    return network


def _parse_address(field: str, text: str, network: IPv4Network | IPv6Network) -> str:
    try:
        address = parse_ip(text)
    except ValueError as error:
        raise InvalidPool(field, text, "invalid address") from error
    if address.version != network.version:
        raise InvalidPool(
            field, text, f"parent subnet is an {_FAMILY_NAMES[network.version]} block"
        )
    if address not in network:
        raise InvalidPool(field, text, f"parent subnet {network} doesn't contain this address")
    return str(address)


class SubnetsOverlap(Forbidden):
    """Two networks of a container have overlapping subnets.

    Local networks never overlap each other, but a swarm network can overlap them, because managers
    allocate subnets without knowing a node's local subnets.
    """

    def __init__(self, network: str, subnet: str, other: str, other_subnet: str) -> None:
        super().__init__(
            f"cannot program an address of {subnet} (network {network}) in sandbox interface "
            f"because it conflicts with existing route {other_subnet} (network {other})"
        )


def check_no_overlap(networks: Iterable[NetworkRecord]) -> None:
    """Reject networks of one container whose subnets overlap. Errors: SubnetsOverlap."""
    for other, network in combinations(networks, 2):
        if other.scope == network.scope == LOCAL:
            continue
        for subnet in network.subnets:
            for other_subnet in other.subnets:
                if overlaps(subnet.subnet, [other_subnet.subnet]):
                    raise SubnetsOverlap(
                        network.name, subnet.subnet, other.name, other_subnet.subnet
                    )
