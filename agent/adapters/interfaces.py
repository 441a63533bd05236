"""The machine's current network interfaces and addresses."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Sequence
from contextlib import closing, suppress
from ipaddress import ip_address, ip_interface

from agent.core.addresses import DEFAULT_PORT, Address, Interface, split_host_port
from api.errors import Internal
from engine.adapters.network import netlink
from engine.adapters.network.netlink_socket import NetlinkSocket

_IFF_UP, _IFF_LOOPBACK = 0x1, 0x8


async def list_interfaces() -> list[Interface]:
    """Return the interfaces that are up. Errors: Internal."""
    try:
        return await asyncio.to_thread(_read_interfaces)
    except OSError as error:
        raise Internal(f"cannot read this machine's addresses: {error.strerror}") from error


async def find_source_address(remotes: Sequence[str]) -> str:
    """Return the local source address of the route to the first reachable remote (host:port).

    Uses the kernel's routes, and sends nothing except DNS queries for host names. Returns "" if
    there is no address, or only a link-local one.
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
