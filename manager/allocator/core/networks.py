"""Allocate subnets, gateways and VXLAN ids for a new network.

Each overlay subnet has a VXLAN network identifier (VNI) that is unique in the cluster.
Source:  Docker's swarm mode starts at 4097; a VNI has 24 bits (RFC 7348).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from ipaddress import ip_network
from itertools import chain, islice

from msgspec.structs import replace

from manager.state.objects.cluster import Cluster
from manager.state.objects.network import Network
from skep.api.addresses import PoolsExhausted, first_address, get_ip_version, overlaps
from skep.api.cluster_errors import FailedPrecondition
from skep.api.labels.table.networks import OVERLAY_PORT
from skep.api.subnet_choice import find_subnet_avoiding
from skep.api.types.cluster_networks import ClusterIPAMConfig, IPAMOptions, NetworkSpec
from skep.api.types.objects import Driver

FIRST_VNI, LAST_VNI = 4097, (1 << 24) - 1
VNI_OPTION = "com.docker.network.driver.overlay.vxlanid_list"
_MAX_DIGITS = 8

OVERLAY = "overlay"
DEFAULT_VXLAN_PORT = 4789
"""The default VXLAN UDP port. Any other `--data-path-port` is passed as a driver option."""
INGRESS_SUBNET = "10.0.0.0/24"
# The ingress network allocates from an overflow subnet once its first subnet is full. This range is
# reserved (RFC 1112) and not routed, so its million addresses neither use up the address pools nor
# shadow any real host.
_OVERFLOW_POOL = "252.0.0.0/7"
_OVERFLOW_PREFIX_LENGTH = 12
# A unique local address (ULA) prefix, as in RFC 4193. Its global id is derived from the cluster id,
# so that two clusters get different prefixes.
_ULA_PREFIX_FORMAT = "fd{0}:{1}:{2}::/48"
_IPV6_PREFIX_LENGTH = 64


class VnisExhausted(FailedPrecondition):
    """All VNIs are in use."""

    def __init__(self) -> None:
        super().__init__(f"no VXLAN id from {FIRST_VNI} to {LAST_VNI} is free")


class VniTaken(FailedPrecondition):
    """Another network already uses a requested VNI."""

    def __init__(self, vni: int) -> None:
        super().__init__(f"the VXLAN id {vni} is in use by another network")


def get_vnis(network: Network) -> list[int]:
    """Return a network's VNIs in the order of its subnets; [] if it has none."""
    return parse_vnis(network.driver_state.Options.get(VNI_OPTION, ""))


def parse_vnis(text: str) -> list[int]:
    """Parse a comma-separated list of VNIs; return [] if it is invalid."""
    parts = [part.strip() for part in text.split(",") if part.strip()]
    is_valid = all(
        part.isascii() and part.isdecimal() and len(part) <= _MAX_DIGITS for part in parts
    )
    return [int(part) for part in parts] if is_valid else []


def allocate_vnis(
    count: int, requested: Collection[int], others: Iterable[Network], after: int = 0
) -> list[int]:
    """Return `count` VNIs: the requested VNIs first, then free VNIs that follow `after`.

    Errors:  VnisExhausted, VniTaken.
    """
    taken = {vni for network in others for vni in get_vnis(network)}
    vnis = list(requested)[:count]
    if conflicts := taken.intersection(vnis):
        raise VniTaken(min(conflicts))
    taken.update(vnis)
    start = after + 1 if FIRST_VNI <= after < LAST_VNI else FIRST_VNI
    free = (
        vni
        for vni in chain(range(start, LAST_VNI + 1), range(FIRST_VNI, start))
        if vni not in taken
    )
    vnis += islice(free, count - len(vnis))
    if len(vnis) < count:
        raise VnisExhausted
    return vnis


def build_driver_state(driver: str, options: dict[str, str], vnis: Iterable[int]) -> Driver:
    """Return the driver state of a network with these VNIs."""
    return Driver(Name=driver, Options={**options, VNI_OPTION: ",".join(map(str, vnis))})


class SubnetOverlaps(FailedPrecondition):
    """Another network uses a requested subnet."""

    def __init__(self, subnet: str) -> None:
        super().__init__(
            f"invalid pool request: Pool overlaps with other one on this address space: {subnet}"
        )


def allocate_network(
    network: Network,
    other_networks: Sequence[Network],
    cluster: Cluster,
    avoided: Collection[str] = (),
) -> Network:
    """Return a new network with its allocations, if its driver needs any.

    Where possible, automatically chosen subnets do not overlap the host networks in `avoided`.
    Errors:  SubnetOverlaps, PoolsExhausted, VnisExhausted, VniTaken.
    """
    driver = network.spec.DriverConfiguration or Driver(Name=OVERLAY)
    if (driver.Name or OVERLAY) != OVERLAY:
        if not _needs_cluster_addresses(network.spec, driver.Name):
            return replace(network, driver_state=driver)
        subnets = _allocate_subnets(network, other_networks, cluster, avoided)
        ipam = IPAMOptions(Driver=Driver(Name="default"), Configs=subnets)
        return replace(network, driver_state=driver, ipam=ipam)
    configs = _allocate_subnets(network, other_networks, cluster, avoided)
    requested_vnis = parse_vnis(driver.Options.get(VNI_OPTION, ""))
    vnis = allocate_vnis(len(configs), requested_vnis, other_networks, cluster.last_allocated.vni)
    port_options = (
        {OVERLAY_PORT.name: str(cluster.data_path_port)}
        if cluster.data_path_port != DEFAULT_VXLAN_PORT
        else {}
    )
    options = network.spec.IPAMOptions or IPAMOptions()
    ipam_driver = replace(options.Driver, Name=options.Driver.Name or "default")
    return replace(
        network,
        spec=replace(network.spec, IPv6Enabled=_has_ipv6(network)),
        driver_state=build_driver_state(OVERLAY, {**driver.Options, **port_options}, vnis),
        ipam=IPAMOptions(Driver=ipam_driver, Configs=configs),
    )


def has_default_ipam(spec: NetworkSpec) -> bool:
    """Return whether a network uses the default IPAM driver."""
    return spec.IPAMOptions is None or spec.IPAMOptions.Driver.Name.lower() in {"", "default"}


def _needs_cluster_addresses(spec: NetworkSpec, driver: str) -> bool:
    """Return whether managers must assign the addresses of a node-local network.

    Nodes that share a link and a subnet would otherwise all choose the same addresses.
    """
    if spec.ConfigFrom is not None or not has_default_ipam(spec):
        return False
    return driver in {"macvlan", "ipvlan"} or bool(_requested_versions(spec))


def record_last_allocated(cluster: Cluster, network: Network) -> Cluster:
    """Return the cluster with the network's subnets and VNIs recorded as last allocated.

    Subnets and VNIs that the user specified are not recorded, nor is the overflow subnet.
    """
    driver, ipam = network.spec.DriverConfiguration, network.spec.IPAMOptions
    requested_vnis = parse_vnis(driver.Options.get(VNI_OPTION, "")) if driver is not None else []
    requested_subnets = (
        {str(ip_network(config.Subnet, strict=False)) for config in ipam.Configs} if ipam else set()
    )
    last = cluster.last_allocated
    for vni in get_vnis(network):
        last = last if vni in requested_vnis else replace(last, vni=vni)
    for subnet in reversed(list_subnets([network])):  # the overflow subnet is last in the list
        if subnet not in requested_subnets:
            last = replace(last, **{f"subnet{ip_network(subnet).version}": subnet})
    return replace(cluster, last_allocated=last)


def list_subnets(networks: Iterable[Network]) -> list[str]:
    """Return the subnets allocated to networks."""
    return [
        config.Subnet
        for network in networks
        if network.ipam is not None
        for config in network.ipam.Configs
        if config.Subnet
    ]


def has_ipv4(spec: NetworkSpec) -> bool:
    """Return whether a network gets an IPv4 subnet, which all but IPv6-only networks do."""
    versions = _requested_versions(spec)
    return versions != {6} or not spec.IPv6Enabled or spec.Ingress


def is_address_visible(network: Network | None, address: str) -> bool:
    """Return whether the API shows a task's or service's address on a network.

    IPv6 addresses on the ingress network are hidden unless the user specified their subnet.
    Otherwise service discovery tools would list each task twice.
    """
    if get_ip_version(address) == 4 or network is None or not network.spec.Ingress:
        return True
    return 6 in _requested_versions(network.spec)


def _requested_versions(spec: NetworkSpec) -> set[int]:
    configs = spec.IPAMOptions.Configs if spec.IPAMOptions is not None else []
    return {get_ip_version(config.Subnet) for config in configs}


def _allocate_subnets(
    network: Network, other_networks: Sequence[Network], cluster: Cluster, avoided: Collection[str]
) -> list[ClusterIPAMConfig]:
    used_subnets = list_subnets(other_networks)
    configs = []
    options = network.spec.IPAMOptions
    for config in options.Configs if options is not None else []:
        subnet = str(ip_network(config.Subnet, strict=False))
        if overlaps(subnet, used_subnets):
            raise SubnetOverlaps(subnet)
        used_subnets.append(subnet)
        configs.append(_with_gateway(replace(config, Subnet=subnet)))
    versions = {ip_network(pool.Subnet).version for pool in configs}
    if 4 not in versions and has_ipv4(network.spec):
        last_allocated = "" if network.spec.Ingress else cluster.last_allocated.subnet4
        pools = _list_ipv4_pools(network, cluster, used_subnets)
        configs.insert(0, _choose_subnet(pools, used_subnets, avoided, last_allocated))
    if _has_ipv6(network) and 6 not in versions:
        pools = [(_derive_ula_prefix(cluster), _IPV6_PREFIX_LENGTH)]
        configs.append(_choose_subnet(pools, used_subnets, avoided, cluster.last_allocated.subnet6))
    if network.spec.Ingress and 4 not in versions:
        with suppress(PoolsExhausted):  # user-defined subnets or pools fill the overflow pool
            pools = [(_OVERFLOW_POOL, _OVERFLOW_PREFIX_LENGTH)]
            configs.append(
                _choose_subnet(pools, [*used_subnets, *cluster.address_pools], avoided, "")
            )
    return configs


def _has_ipv6(network: Network) -> bool:
    """Return whether the network needs IPv6. Ingress always does, to publish ports on IPv6."""
    return network.spec.IPv6Enabled or network.spec.Ingress


def _list_ipv4_pools(
    network: Network, cluster: Cluster, used_subnets: Sequence[str]
) -> list[tuple[str, int]]:
    pools = [(pool, cluster.subnet_size) for pool in cluster.address_pools]
    if network.spec.Ingress and not overlaps(INGRESS_SUBNET, used_subnets):
        preferred = [
            (INGRESS_SUBNET, ip_network(INGRESS_SUBNET).prefixlen)
            for pool in cluster.address_pools
            if overlaps(INGRESS_SUBNET, [pool])
        ]
        return [*preferred[:1], *pools]
    return pools


def _choose_subnet(
    pools: Sequence[tuple[str, int]],
    used_subnets: list[str],
    avoided: Collection[str],
    last_allocated: str,
) -> ClusterIPAMConfig:
    subnet = find_subnet_avoiding(pools, used_subnets, avoided, last_allocated)
    used_subnets.append(subnet)
    return _with_gateway(ClusterIPAMConfig(Subnet=subnet))


def _with_gateway(config: ClusterIPAMConfig) -> ClusterIPAMConfig:
    return replace(config, Gateway=config.Gateway or first_address(config.Subnet))


def _derive_ula_prefix(cluster: Cluster) -> str:
    digits = "".join(f"{ord(character) & 15:x}" for character in cluster.id)[:10].rjust(10, "0")
    return _ULA_PREFIX_FORMAT.format(digits[:2], digits[2:6], digits[6:10])
