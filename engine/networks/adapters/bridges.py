"""Create, configure and remove the host's bridges, and the IPv4 routes to them."""

from __future__ import annotations

import errno
import threading
from collections.abc import Collection
from ipaddress import IPv4Interface, IPv4Network, ip_interface, ip_network

from engine.networks.adapters import netlink
from engine.networks.adapters.host_links import delete_link, link_exists, translate_errors
from engine.networks.adapters.netlink_socket import NetlinkError, NetlinkSocket
from engine.networks.adapters.sysctl import read_sysctl, write_sysctl
from engine.networks.ports.network import BridgeSpec, RepairResult
from skep.api.errors import InvalidArgument, SkepError


class NotABridge(InvalidArgument):
    """An interface with the bridge's name exists, but is not a bridge."""

    def __init__(self, name: str) -> None:
        super().__init__(f"the interface {name} exists and is not a bridge: choose another name")


class HostBridges:
    """Manages the host's bridges. All methods block, and raise NetworkFailed on kernel errors.

    `filters_loopback` means that the firewall keeps containers from reaching the host's loopback
    addresses, so `route_localnet` can be enabled safely.
    """

    def __init__(self, host: NetlinkSocket, *, filters_loopback: bool) -> None:
        self._host = host
        self._filters_loopback = filters_loopback
        self._routes = BridgeRoutes(host)
        self._lock = threading.RLock()
        # The bridges that we created, by name, and the addresses that are routed to each.
        self._managed: dict[str, BridgeSpec] = {}
        self._routed: dict[str, Collection[str]] = {}

    def set_host_routes(self, spec: BridgeSpec, addresses: Collection[str]) -> None:
        """Route only these addresses to the bridge, or its subnets if `addresses` is empty."""
        with self._lock, translate_errors(f"set the routes to the bridge {spec.name}"):
            self._routed[spec.name] = addresses
            if link_exists(spec.name):
                self._routes.set_container_routes(spec, addresses)

    def ensure(self, spec: BridgeSpec) -> None:
        """Create the bridge, or configure the existing one. Errors: NotABridge."""
        with self._lock, translate_errors(f"set up the bridge {spec.name}"):
            self._routes.forget(spec)
            try:
                self._host.send(netlink.add_bridge(spec.name, spec.mac, spec.mtu))
            except NetlinkError as error:
                if error.errno != errno.EEXIST:
                    raise
                existing = self._find_link(spec)
                if existing.kind != "bridge":
                    raise NotABridge(spec.name) from error
                if existing.mac != spec.mac:
                    self._managed.pop(spec.name, None)
                    self._use_foreign_bridge(existing.index, spec)
                    return
            self._managed[spec.name] = spec
            index = self._host.index_of(spec.name)
            self._host.send(netlink.set_up(index))
            for name, value in self._list_sysctls(spec).items():
                write_sysctl(name, value)
            self._set_addresses(index, spec)

    def restore(self) -> RepairResult:
        """Repair the bridges that we created, with their addresses, routes and sysctls."""
        with self._lock:
            damaged = self._find_damaged()
            failed: dict[str, str] = {}
            for name in damaged:
                try:
                    self._repair(self._managed[name])
                except SkepError as error:
                    failed[name] = error.message
            failed = (self._find_damaged() if damaged else {}) | failed
        return RepairResult(
            [f"bridge {name}" for name in damaged if name not in failed],
            {f"bridge {name}": reason for name, reason in failed.items()},
        )

    def _repair(self, spec: BridgeSpec) -> None:
        self.ensure(spec)
        if spec.name not in self._managed:
            return  # another program has replaced it with a bridge of its own
        self.set_host_routes(spec, self._routed.get(spec.name, ()))
        with translate_errors(f"set the routes to the bridge {spec.name}"):
            index = self._host.index_of(spec.name)
            for route in self._list_routes(spec):
                self._host.send(netlink.add_onlink_route(index, route), ignore={errno.EEXIST})

    def _find_damaged(self) -> dict[str, str]:
        """Map the name of each damaged bridge to the first problem found."""
        with translate_errors("read the host's interfaces"):
            links = {link.name: link for link in netlink.list_links(self._host)}
            addresses = set(netlink.list_addresses(self._host))
            routes = set(netlink.list_routes(self._host))
        damaged = {}
        for name, spec in self._managed.items():
            link = links.get(name)
            if link is None or not link.is_up:
                damaged[name] = "it is missing or down"
            elif any((link.index, address) not in addresses for address in spec.addresses):
                damaged[name] = "an address is missing"
            elif any((link.index, route) not in routes for route in self._list_routes(spec)):
                damaged[name] = "a route is missing, or leads to another interface"
            elif any(
                read_sysctl(sysctl) not in {value, ""}
                for sysctl, value in self._list_sysctls(spec).items()
            ):
                damaged[name] = "a sysctl has another value"
        return damaged

    def _list_routes(self, spec: BridgeSpec) -> list[str]:
        routed = self._routed.get(spec.name, ())
        subnets = [ip_interface(address).network for address in spec.addresses]
        routes = [str(subnet) for subnet in subnets if subnet.version == 6 or not routed]
        has_ipv4 = any(subnet.version == 4 for subnet in subnets)
        return routes + [f"{address}/32" for address in routed if has_ipv4]

    def _list_sysctls(self, spec: BridgeSpec) -> dict[str, str]:
        has_ipv6 = any(ip_interface(address).version == 6 for address in spec.addresses)
        return {
            f"net/ipv6/conf/{spec.name}/disable_ipv6": "0" if has_ipv6 else "1",
            f"net/ipv6/conf/{spec.name}/accept_ra": "0",
            # Packets to ports published on 127.0.0.1 leave the host with that source address.
            f"net/ipv4/conf/{spec.name}/route_localnet": "1" if self._filters_loopback else "0",
            # A container may have the same IP as another host interface, so restrict ARP replies
            # and requests on the bridge to the bridge's own addresses.
            f"net/ipv4/conf/{spec.name}/arp_ignore": "1",
            f"net/ipv4/conf/{spec.name}/arp_announce": "2",
        }

    def _find_link(self, spec: BridgeSpec) -> netlink.LinkInfo:
        all_links = {link.name: link for link in netlink.list_links(self._host)}
        return all_links.get(spec.name, netlink.LinkInfo(0, spec.name, 0))

    def _use_foreign_bridge(self, index: int, spec: BridgeSpec) -> None:
        """Use a bridge that we did not create. It may be the host's uplink, so remove nothing."""
        missing = set(spec.addresses) - self._read_addresses(index)
        self._host.send(
            netlink.set_up(index), *(netlink.add_address(index, address) for address in missing)
        )
        if self._filters_loopback:
            write_sysctl(f"net/ipv4/conf/{spec.name}/route_localnet", "1")

    def remove(self, spec: BridgeSpec) -> None:
        """Remove the bridge, unless it is missing or belongs to another program."""
        with self._lock, translate_errors(f"remove the bridge {spec.name}"):
            self._routes.forget(spec)
            self._managed.pop(spec.name, None)
            self._routed.pop(spec.name, None)
            existing = self._find_link(spec)
        if (existing.kind, existing.mac) == ("bridge", spec.mac):
            delete_link(self._host, spec.name)

    def _read_addresses(self, index: int) -> set[str]:
        addresses = netlink.list_addresses(self._host)
        return {address for link_index, address in addresses if link_index == index}

    def _set_addresses(self, index: int, spec: BridgeSpec) -> None:
        addresses = self._read_addresses(index)
        current = {address for address in addresses if not ip_interface(address).is_link_local}
        desired = set(spec.addresses)
        if current != desired:
            self._host.send(
                *(netlink.delete_address(index, address) for address in current - desired),
                *(netlink.add_address(index, address) for address in desired - current),
            )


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
