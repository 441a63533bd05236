"""Create, configure and remove the host's bridges."""

from __future__ import annotations

import errno
from collections.abc import Collection
from ipaddress import ip_interface

from api.errors import InvalidArgument
from engine.adapters.network import netlink
from engine.adapters.network.bridge_routes import BridgeRoutes
from engine.adapters.network.host_links import delete_link, link_exists, translate_errors
from engine.adapters.network.netlink_socket import NetlinkError, NetlinkSocket
from engine.adapters.network.sysctl import write_sysctl
from engine.ports.network import BridgeSpec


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

    def set_host_routes(self, spec: BridgeSpec, addresses: Collection[str]) -> None:
        """Route only these addresses to the bridge, or its subnets if `addresses` is empty."""
        with translate_errors(f"set the routes to the bridge {spec.name}"):
            if link_exists(spec.name):
                self._routes.set_container_routes(spec, addresses)

    def ensure(self, spec: BridgeSpec) -> None:
        """Create the bridge, or configure the existing one. Errors: NotABridge."""
        self._routes.forget(spec)
        with translate_errors(f"set up the bridge {spec.name}"):
            try:
                self._host.send(netlink.add_bridge(spec.name, spec.mac, spec.mtu))
            except NetlinkError as error:
                if error.errno != errno.EEXIST:
                    raise
                existing = self._find_link(spec)
                if existing.kind != "bridge":
                    raise NotABridge(spec.name) from error
                if existing.mac != spec.mac:
                    self._use_foreign_bridge(existing.index, spec)
                    return
            index = self._host.index_of(spec.name)
            self._host.send(netlink.set_up(index))
            has_ipv6 = any(ip_interface(address).version == 6 for address in spec.addresses)
            write_sysctl(f"net/ipv6/conf/{spec.name}/disable_ipv6", "0" if has_ipv6 else "1")
            write_sysctl(f"net/ipv6/conf/{spec.name}/accept_ra", "0")
            # Packets to ports published on 127.0.0.1 leave the host with that source address.
            localnet = "1" if self._filters_loopback else "0"
            write_sysctl(f"net/ipv4/conf/{spec.name}/route_localnet", localnet)
            # A container may have the same IP as another host interface, so restrict ARP replies
            # and requests on the bridge to the bridge's own addresses.
            write_sysctl(f"net/ipv4/conf/{spec.name}/arp_ignore", "1")
            write_sysctl(f"net/ipv4/conf/{spec.name}/arp_announce", "2")
            self._set_addresses(index, spec)

    def _find_link(self, spec: BridgeSpec) -> netlink.LinkInfo:
        all_links = {link.name: link for link in netlink.list_links(self._host)}
        return all_links.get(spec.name, netlink.LinkInfo(0, spec.name, 0))

    def _use_foreign_bridge(self, index: int, spec: BridgeSpec) -> None:
        """Use a bridge that we did not create. It may be the host's uplink, so remove nothing."""
        current = {
            address
            for link_index, address in netlink.list_addresses(self._host)
            if link_index == index
        }
        missing = set(spec.addresses) - current
        self._host.send(
            netlink.set_up(index), *(netlink.add_address(index, address) for address in missing)
        )
        if self._filters_loopback:
            write_sysctl(f"net/ipv4/conf/{spec.name}/route_localnet", "1")

    def remove(self, spec: BridgeSpec) -> None:
        """Remove the bridge, unless it is missing or belongs to another program."""
        self._routes.forget(spec)
        with translate_errors(f"remove the bridge {spec.name}"):
            existing = self._find_link(spec)
        if (existing.kind, existing.mac) == ("bridge", spec.mac):
            delete_link(self._host, spec.name)

    def _set_addresses(self, index: int, spec: BridgeSpec) -> None:
        current = {
            address
            for link_index, address in netlink.list_addresses(self._host)
            if link_index == index and not ip_interface(address).is_link_local
        }
        desired = set(spec.addresses)
        if current != desired:
            self._host.send(
                *(netlink.delete_address(index, address) for address in current - desired),
                *(netlink.add_address(index, address) for address in desired - current),
            )
