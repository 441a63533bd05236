"""The machine's current network interfaces and addresses."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from ipaddress import ip_address, ip_interface
from typing import TypeVar

from agent.host.core.addresses import DEFAULT_PORT, Address, Interface, split_host_port
from agent.host.core.host_networks import build_host_networks
from engine.networks.adapters import netlink
from engine.networks.adapters.netlink_socket import NetlinkSocket
from skep.api.errors import Internal
from skep.api.types.cluster_networks import HostNetworks

T = TypeVar("T")

_IFF_UP, _IFF_LOOPBACK = 0x1, 0x8
_CONNECT_TIMEOUT_S = 2.0


async def list_interfaces() -> list[Interface]:
    """Return the interfaces that are up. Errors: Internal."""
    return await _run_in_thread(_read_interfaces)


async def list_addresses() -> frozenset[str]:
    """Return the addresses of all interfaces, except link-local addresses. Errors: Internal."""
    return await _run_in_thread(_read_addresses)


async def list_link_names() -> frozenset[str]:
    """Return the names of all interfaces, including those that are down. Errors: Internal."""
    return frozenset(name for _, name in await _run_in_thread(socket.if_nameindex))


async def read_host_networks(bridge_subnets: Sequence[str]) -> HostNetworks:
    """Return the host's networks, given the engine's bridge subnets. Errors: Internal."""

    def read() -> HostNetworks:
        with closing(NetlinkSocket()) as connection:
            addresses = [cidr for _, cidr in netlink.list_addresses(connection)]
            routes = netlink.list_unicast_destinations(connection)
        return build_host_networks(addresses, routes, bridge_subnets)

    return await _run_in_thread(read)


async def find_connected_source(remotes: Sequence[str]) -> str:
    """Connect to each host:port in turn, and return the first connection's local address, or ""."""
    loop = asyncio.get_running_loop()
    for remote in remotes:
        with suppress(OSError):  # includes TimeoutError
            async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                connection, _ = await loop.create_connection(
                    asyncio.Protocol, *split_host_port(remote, DEFAULT_PORT)
                )
            with closing(connection):
                return str(connection.get_extra_info("sockname")[0])
    return ""


async def find_source_address(remotes: Sequence[str]) -> str:
    """Return the source address that the kernel selects for the first routable host:port.

    No packets are sent, except DNS queries for host names. Returns "" if there is no source
    address, or only a link-local one.
    """
    loop = asyncio.get_running_loop()
    for remote in remotes:
        host, port = split_host_port(remote, DEFAULT_PORT)
        with suppress(OSError):
            for address_info in await loop.getaddrinfo(host, port, type=socket.SOCK_DGRAM):
                with suppress(OSError), socket.socket(*address_info[:3]) as probe:
                    probe.connect(address_info[4])
                    source = ip_address(probe.getsockname()[0])
                    if not source.is_link_local:
                        return str(source)
    return ""


async def _run_in_thread(read: Callable[[], T]) -> T:
    try:
        return await asyncio.to_thread(read)
    except OSError as error:
        raise Internal(f"cannot read this machine's addresses: {error.strerror}") from error


def _read_addresses() -> frozenset[str]:
    with closing(NetlinkSocket()) as connection:
        cidrs = netlink.list_addresses(connection)
    # Skip link-local addresses: each container's interface has one, so they change constantly.
    return frozenset(cidr.partition("/")[0] for _, cidr in cidrs if not cidr.startswith("fe80:"))


def _read_interfaces() -> list[Interface]:
    with closing(NetlinkSocket()) as connection:
        links = netlink.list_links(connection)
        indexed_cidrs = netlink.list_addresses(connection)
    addresses: dict[int, list[Address]] = {}
    for index, cidr in indexed_cidrs:
        addresses.setdefault(index, []).append(ip_interface(cidr).ip)
    return [
        Interface(
            link.name,
            tuple(addresses.get(link.index, ())),
            bool(link.flags & _IFF_LOOPBACK),
            link.mtu,
        )
        for link in links
        if link.flags & _IFF_UP
    ]
