"""IPAM: allocate IP addresses on the cluster's networks.

A released address is reused as late as possible, because a disconnected node may still have it in
its neighbor and forwarding tables.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from itertools import chain

from manager.state.objects.network import Network
from skep.api.addresses import AddressTaken
from skep.api.cluster_errors import FailedPrecondition
from skep.api.types.cluster_networks import ClusterIPAMConfig

Attachments = Mapping[str, Sequence[str]]
"""Maps network ids to addresses in CIDR form."""


class AddressesExhausted(FailedPrecondition):
    """Every address of a network is in use."""

    def __init__(self, network: Network, version: int) -> None:
        super().__init__(
            f"no available IPv{version} addresses on the network {network.spec.Name}: "
            + describe_remedy(network)
        )
        self.network_id = network.id


class NetworkGone(FailedPrecondition):
    """The network does not exist."""

    def __init__(self, network_id: str) -> None:
        super().__init__(f"network {network_id} not found")


def describe_remedy(network: Network) -> str:
    """Return how to get more addresses on a network."""
    if network.spec.Ingress:
        page = '"Room in the ingress network" in docs/reference/scale.md'
        return f"create it again without --subnet ({page})"
    return "move services to a network with a larger --subnet"


def list_ipv4_capacities(network: Network) -> list[int]:
    """Return the number of allocatable addresses in each IPv4 subnet of a network."""
    return [pool.capacity for pool in _build_pools(network) if pool.network.version == 4]


class AddressAllocator:
    """Allocates the addresses of all networks to owners: tasks, services and nodes."""

    def __init__(self, networks: Iterable[Network] = ()) -> None:
        self._networks: dict[str, tuple[Network, list[_Pool]]] = {}
        self._owned: dict[str, dict[str, Sequence[str]]] = {}
        for network in networks:
            self.add_network(network)

    def add_network(self, network: Network) -> None:
        """Register a network's address pools, unless they are registered already."""
        if network.id not in self._networks:
            self._networks[network.id] = network, _build_pools(network)

    def remove_network(self, network_id: str) -> None:
        """Stop allocating addresses of a network."""
        self._networks.pop(network_id, None)

    def allocate(self, owner: str, network_id: str, requested: Iterable[str] = ()) -> list[str]:
        """Allocate one address per IP version of the network; return them in CIDR form.

        An owner that already has addresses keeps them. `requested` lists static addresses, without
        a prefix length.
        Errors:  AddressesExhausted, AddressTaken, NetworkGone.
        """
        attachments = self._owned.get(owner, {})
        if network_id in attachments:
            return list(attachments[network_id])
        if network_id not in self._networks:
            raise NetworkGone(network_id)
        network, pools = self._networks[network_id]
        requested_by_version = {address.version: address for address in map(ip_address, requested)}
        addresses = [
            _allocate_requested(pools, requested_by_version[version])
            if version in requested_by_version
            else _allocate_next(network, pools, version)
            for version in _ip_versions(pools)
        ]
        # Avoid `reserve`, which scans all of an owner's networks: a gateway can have thousands.
        self._owned.setdefault(owner, {})[network_id] = tuple(addresses)
        for pool, number in self._find_pools(network_id, addresses):
            pool.reserve(number, owner)
        return addresses

    def reserve(self, owner: str, attachments: Attachments) -> None:
        """Record the current addresses of an owner, and release its other addresses."""
        previous = self._owned.pop(owner, {})
        if attachments:
            self._owned[owner] = {key: tuple(value) for key, value in attachments.items()}
        for network_id, addresses in attachments.items():
            added = set(addresses).difference(previous.get(network_id, ()))
            for pool, number in self._find_pools(network_id, added):
                pool.reserve(number, owner)
        for network_id, addresses in previous.items():
            removed = set(addresses).difference(attachments.get(network_id, ()))
            for pool, number in self._find_pools(network_id, removed):
                pool.release(number, owner)

    def has_owner(self, owner: str) -> bool:
        """Return whether an owner has any address."""
        return owner in self._owned

    def release(self, owner: str) -> None:
        """Release all addresses of an owner."""
        self.reserve(owner, {})

    def _find_pools(self, network_id: str, addresses: Iterable[str]) -> Iterable[tuple[_Pool, int]]:
        _, pools = self._networks.get(network_id, (None, []))
        for address in addresses:
            parsed = ip_address(address.partition("/")[0])
            for pool in pools:
                if parsed in pool.network:
                    yield pool, int(parsed)


class _Pool:
    """The addresses of one subnet, allocated round-robin."""

    def __init__(self, config: ClusterIPAMConfig) -> None:
        self.network = ip_network(config.Subnet)
        ip_range = ip_network(config.Range, strict=False) if config.Range else self.network
        first, last = int(self.network.network_address), int(self.network.broadcast_address)
        if self.network.num_addresses > 2:
            first += 1
            last -= self.network.version == 4  # only IPv4 has a broadcast address
        self._first = max(first, int(ip_range.network_address))
        self._last = min(last, int(ip_range.broadcast_address))
        self._next = self._first
        self._gateway = int(ip_address(config.Gateway)) if config.Gateway else -1
        self._owners: dict[int, str] = {}
        self.capacity = self._last - self._first + 1 - (self._first <= self._gateway <= self._last)
        self._free_count = self.capacity

    def is_free(self, number: int) -> bool:
        """Return whether an address is unallocated, even if it is outside `--ip-range`."""
        return number not in self._owners and number != self._gateway

    def reserve(self, number: int, owner: str) -> None:
        """Record the owner of an address."""
        self._free_count -= self._is_allocatable(number)
        self._owners[number] = owner

    def release(self, number: int, owner: str) -> None:
        """Release an address, unless it has another owner by now."""
        if self._owners.get(number) == owner:
            del self._owners[number]
            self._free_count += self._is_allocatable(number)

    def allocate(self) -> str | None:
        """Return the next free address, in CIDR form; None if there is none."""
        if self._free_count <= 0:
            return None
        numbers = chain(range(self._next, self._last + 1), range(self._first, self._next))
        number = next(filter(self.is_free, numbers))
        self._next = number + 1
        return f"{type(self.network.network_address)(number)}/{self.network.prefixlen}"

    def _is_allocatable(self, number: int) -> bool:
        return self._first <= number <= self._last and self.is_free(number)


def _build_pools(network: Network) -> list[_Pool]:
    configs = network.ipam.Configs if network.ipam is not None else []
    return [_Pool(config) for config in configs if config.Subnet]


def _allocate_requested(pools: Iterable[_Pool], address: IPv4Address | IPv6Address) -> str:
    """Allocate a requested address; return it in CIDR form. Errors: AddressTaken."""
    for pool in pools:
        if address in pool.network and pool.is_free(int(address)):
            return f"{address}/{pool.network.prefixlen}"
    raise AddressTaken


def _ip_versions(pools: Iterable[_Pool]) -> list[int]:
    return sorted({pool.network.version for pool in pools})


def _allocate_next(network: Network, pools: Iterable[_Pool], version: int) -> str:
    for pool in pools:
        address = pool.allocate() if pool.network.version == version else None
        if address is not None:
            return address
    raise AddressesExhausted(network, version)
