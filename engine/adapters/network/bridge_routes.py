"""Manage the host's IPv4 routes to a bridge: one subnet route, or a /32 route per container."""

from __future__ import annotations

import errno
from collections.abc import Collection
from ipaddress import IPv4Interface, IPv4Network, ip_interface, ip_network

from engine.adapters.network import netlink
from engine.adapters.network.netlink_socket import NetlinkSocket
from engine.ports.network import BridgeSpec


class BridgeRoutes:
    """Sets the routes to bridges. The routing table may be large, so it is read once per bridge."""

    def __init__(self, host: NetlinkSocket) -> None:
        self._host = host
        # The current routes of each bridge. None marks a bridge that another program created,
        # whose routes are never changed.
        self._routes_by_bridge: dict[BridgeSpec, set[str] | None] = {}

    def forget(self, spec: BridgeSpec) -> None:
        """Drop the cached routes of a bridge."""
        self._routes_by_bridge.pop(spec, None)

    def set_container_routes(self, spec: BridgeSpec, addresses: Collection[str]) -> None:
        """Replace the subnet routes to the bridge with a /32 route for each address.

        If `addresses` is empty, the subnet routes are restored. Errors: OSError.
        """
        interfaces = map(ip_interface, spec.addresses)
        subnets = [address.network for address in interfaces if isinstance(address, IPv4Interface)]
        if not subnets:
            return  # the host has no IPv4 address on the bridge, and so no routes to it
        index = self._host.index_of(spec.name)
        is_cached = spec in self._routes_by_bridge
        current = (
            self._routes_by_bridge.pop(spec)
            if is_cached
            else self._read_routes(spec, index, subnets)
        )
        if current is not None:
            desired = {f"{address}/32" for address in addresses} or set(map(str, subnets))
            # Add first, so that no container is without a route at any time.
            for route in desired - current:
                self._host.send(netlink.add_onlink_route(index, route), ignore={errno.EEXIST})
            for route in current - desired:
                self._host.send(netlink.delete_route(index, route), ignore={errno.ESRCH})
            current = desired
        self._routes_by_bridge[spec] = current

    def _read_routes(
        self, spec: BridgeSpec, index: int, subnets: list[IPv4Network]
    ) -> set[str] | None:
        links = netlink.list_links(self._host)
        if not any((link.index, link.mac) == (index, spec.mac) for link in links):
            return None
        routes = (
            ip_network(route)
            for link_index, route in netlink.list_routes(self._host)
            if link_index == index
        )
        return {
            str(route)
            for route in routes
            for subnet in subnets
            if route == subnet or (route.num_addresses == 1 and route.network_address in subnet)
        }
