"""The host's IPv4 routes to a bridge: to its whole subnet, or to single addresses."""

from __future__ import annotations

import errno
from collections.abc import Collection
from ipaddress import IPv4Interface, IPv4Network, ip_interface, ip_network

from engine.adapters.network import netlink
from engine.adapters.network.netlink import NetlinkSocket
from engine.ports.network import BridgeSpec


class BridgeRoutes:
    """Sets the routes of bridges. It reads the routing table once for each: that may be large."""

    def __init__(self, host: NetlinkSocket) -> None:
        self._host = host
        # None for a bridge of another program, whose routes stay as they are.
        self._present: dict[BridgeSpec, set[str] | None] = {}

    def forget(self, order: BridgeSpec) -> None:
        """Drop what is known of a bridge's routes."""
        self._present.pop(order, None)

    def narrow(self, order: BridgeSpec, addresses: Collection[str]) -> None:
        """Route only these addresses to the bridge; without any, its subnets. Errors: OSError."""
        own = map(ip_interface, order.addresses)
        subnets = [address.network for address in own if isinstance(address, IPv4Interface)]
        if not subnets:
            return  # the host has no IPv4 address on the bridge, and so no routes to it
        index = self._host.index_of(order.name)
        is_known = order in self._present
        present = self._present.pop(order) if is_known else self._read(order, index, subnets)
        if present is not None:
            wanted = {f"{address}/32" for address in addresses} or set(map(str, subnets))
            # Add first, so that no container is without a route at any time.
            for route in wanted - present:
                self._host.send(netlink.add_onlink_route(index, route), ignore={errno.EEXIST})
            for route in present - wanted:
                self._host.send(netlink.delete_route(index, route), ignore={errno.ESRCH})
            present = wanted
        self._present[order] = present

    def _read(self, order: BridgeSpec, index: int, subnets: list[IPv4Network]) -> set[str] | None:
        links = netlink.links(self._host)
        if not any((link.index, link.mac) == (index, order.mac) for link in links):
            return None
        routes = (ip_network(route) for link, route in netlink.routes(self._host) if link == index)
        return {
            str(route)
            for route in routes
            for subnet in subnets
            if route == subnet or (route.num_addresses == 1 and route.network_address in subnet)
        }
