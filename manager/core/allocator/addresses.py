"""IPAM: allocate IP addresses on the cluster's networks.

A released address is reused as late as possible, because a disconnected node may still have it in
its neighbor and forwarding tables.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_interface, ip_network

from api.addresses import AddressTaken
from api.cluster_errors import FailedPrecondition
from api.types.cluster_networks import ClusterIPAMConfig
from manager.core.objects.network import Network

Attachments = Mapping[str, Sequence[str]]
"""Maps network ids to addresses in CIDR form."""


class AddressesExhausted(FailedPrecondition):
    """Every address of a network is in use."""

    def __init__(self, network: str, version: int) -> None:
        super().__init__(f"no available IPv{version} addresses on the network {network}")


class NetworkGone(FailedPrecondition):
    """The network does not exist."""

    def __init__(self, network_id: str) -> None:
        super().__init__(f"network {network_id} not found")


class AddressAllocator:
    """Allocates the addresses of all networks to owners: tasks, services and nodes."""

    def __init__(self, networks: Iterable[Network] = ()) -> None:
        # Maps each network id to the network's name and its address pools.
        self._networks: dict[str, tuple[str, list[_Pool]]] = {}
        self._owned: dict[str, Attachments] = {}
        for network in networks:
            self.add_network(network)

    def add_network(self, network: Network) -> None:
        """Register a network's address pools, unless they are registered already."""
        if network.id in self._networks:
            return
        configs = network.ipam.Configs if network.ipam is not None else []
        pools = [_Pool(config) for config in configs if config.Subnet]
        self._networks[network.id] = network.spec.Name, pools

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
        name, pools = self._networks[network_id]
        requested_by_version = {address.version: address for address in map(ip_address, requested)}
        addresses = [
            _allocate_requested(pools, requested_by_version[version])
            if version in requested_by_version
            else _allocate_next(name, pools, version)
            for version in _ip_versions(pools)
        ]
        self.reserve(owner, {**attachments, network_id: addresses})
        return addresses

    def reserve(self, owner: str, attachments: Attachments) -> None:
        """Record the current addresses of an owner, and release its other addresses."""
        previous = self._owned.pop(owner, {})
        if not previous and not attachments:
            return
        if attachments:
            self._owned[owner] = {key: tuple(value) for key, value in attachments.items()}
        for network_id, addresses in attachments.items():
            for pool, number in self._find_pools(network_id, addresses):
                pool.owners[number] = owner
        for network_id, addresses in previous.items():
            retained = set(attachments.get(network_id, ()))
            for pool, number in self._find_pools(network_id, set(addresses) - retained):
                if pool.owners.get(number) == owner:
                    del pool.owners[number]

    def release(self, owner: str) -> None:
        """Release all addresses of an owner."""
        self.reserve(owner, {})

    def _find_pools(self, network_id: str, addresses: Iterable[str]) -> Iterable[tuple[_Pool, int]]:
        _, pools = self._networks.get(network_id, ("", []))
        for address in addresses:
            parsed = ip_interface(address).ip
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
        self.owners: dict[int, str] = {}

    def is_free(self, number: int) -> bool:
        """Return whether an address is unallocated, even if it is outside `--ip-range`."""
        return number not in self.owners and number != self._gateway

    def allocate(self) -> str | None:
        """Allocate the next free address, in CIDR form; None if there is none."""
        span = self._last - self._first + 1
        if len(self.owners) >= span:
            return None
        number = self._next
        # At most the allocated addresses and the gateway are skipped before a free address.
        for _ in range(min(span, len(self.owners) + 2)):
            if number > self._last:
                number = self._first
            if number not in self.owners and number != self._gateway:
                self._next = number + 1
                first = int(self.network.network_address)
                address = self.network.network_address + (number - first)
                return f"{address}/{self.network.prefixlen}"
            number += 1
        return None


def _allocate_requested(pools: Iterable[_Pool], address: IPv4Address | IPv6Address) -> str:
    """Allocate a requested address; return it in CIDR form. Errors: AddressTaken."""
    for pool in pools:
        if address in pool.network and pool.is_free(int(address)):
            return f"{address}/{pool.network.prefixlen}"
    raise AddressTaken


def _ip_versions(pools: Iterable[_Pool]) -> list[int]:
    return sorted({pool.network.version for pool in pools})


def _allocate_next(network_name: str, pools: Iterable[_Pool], version: int) -> str:
    for pool in pools:
        address = pool.allocate() if pool.network.version == version else None
        if address is not None:
            return address
    raise AddressesExhausted(network_name, version)
