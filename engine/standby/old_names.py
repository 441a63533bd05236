"""Learn the names of an overlay network from the resolver of a daemon that has no standby.

Such a daemon keeps these names only in memory. So its resolver is asked for the name of each
address in the network, and then for the addresses of each name.
"""

from __future__ import annotations

import socket
from collections.abc import Iterable, Iterator
from ipaddress import ip_network
from pathlib import Path
from typing import Final

from engine.networks.adapters.netns import enter_network
from engine.networks.core.dns import ADDRESS, DnsEntry
from engine.networks.core.dns_message import AAAA, PTR, A, pack_query, parse_records
from engine.networks.record import NetworkRecord

_DNS_PORT: Final = 53
_TIMEOUT_S: Final = 10.0
_MAX_SCANNED_ADDRESSES: Final = 4096


def fetch_entries(
    namespace: Path, network: NetworkRecord, aliases: Iterable[str]
) -> dict[str, dict[str, DnsEntry]]:
    """Return a network's entries for the `DnsDirectory`. Moves the thread into the namespace.

    aliases:  further names to ask for, since a reverse lookup finds only the first name.
    Errors:   OSError.
    """
    enter_network(namespace)
    entries: dict[str, dict[str, DnsEntry]] = {}
    with socket.create_connection((ADDRESS, _DNS_PORT), _TIMEOUT_S) as resolver:
        primary_names = set(_scan_addresses(resolver, network))
        # A stack's service also has its name without the stack's prefix.
        short_names = {name.removeprefix(f"{network.stack}_") for name in primary_names}
        for name in sorted({*primary_names, *short_names, *aliases}):
            is_task = "." in name
            for asked in (name,) if is_task else (name, f"tasks.{name}"):
                for entry in _look_up(resolver, network, asked, is_primary=asked in primary_names):
                    entries[f"{network.id}/{asked}/{entry.ipv4}{entry.ipv6}"] = {network.id: entry}
    return entries


def _scan_addresses(resolver: socket.socket, network: NetworkRecord) -> Iterator[str]:
    """Yield the names of the lowest addresses, which the managers assign first."""
    for record in network.subnets:
        hosts = ip_network(record.subnet, strict=False).hosts()
        for _, address in zip(range(_MAX_SCANNED_ADDRESSES), hosts, strict=False):
            for name in _ask(resolver, address.reverse_pointer, PTR):
                yield name.removesuffix(f".{network.name.lower()}")


def _look_up(
    resolver: socket.socket, network: NetworkRecord, name: str, *, is_primary: bool
) -> Iterator[DnsEntry]:
    # The suffix selects this network among those of the container.
    qualified = f"{name}.{network.name}"
    subnets = [ip_network(record.subnet, strict=False) for record in network.subnets]
    for record_type, field in ((A, "ipv4"), (AAAA, "ipv6"))[: 1 + network.ipv6]:
        for address in _ask(resolver, qualified, record_type):
            # The resolver forwards a name that it lacks, and another server may know that name.
            if any(subnet.overlaps(ip_network(address)) for subnet in subnets):
                yield DnsEntry((name,), has_ptr_record=is_primary, **{field: address})


def _ask(resolver: socket.socket, name: str, record_type: int) -> list[str]:
    query = pack_query(name, record_type)
    if query is None:
        return []
    resolver.sendall(len(query).to_bytes(2) + query)
    length = int.from_bytes(_receive(resolver, 2))
    return parse_records(_receive(resolver, length), record_type)


def _receive(resolver: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        if not (chunk := resolver.recv(size - len(data))):
            raise ConnectionAbortedError("the resolver has closed the connection")
        data += chunk
    return data
