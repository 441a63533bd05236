"""Manage network namespaces, veth pairs, bridges and routes through netlink."""

from __future__ import annotations

import asyncio
import errno
import os
import socket
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import closing
from ipaddress import ip_interface
from pathlib import Path
from typing import TypeVar

from engine.adapters.own_thread import run_in_new_thread
from engine.networks.adapters import host_links, namespaces, netlink, sandbox_links
from engine.networks.adapters.bridges import HostBridges
from engine.networks.adapters.host_links import delete_link, link_exists, translate_errors
from engine.networks.adapters.link_parents import create_subinterface, ensure_parent
from engine.networks.adapters.listeners import read_listeners
from engine.networks.adapters.netlink_socket import NetlinkError, NetlinkMessage, NetlinkSocket
from engine.networks.adapters.netns import (
    enter_network,
    is_pinned,
    unpin_namespace,
    unshare_network,
)
from engine.networks.adapters.sandbox_links import connect_to_overlay
from engine.networks.adapters.sandbox_routes import (
    route_by_source,
    set_default_routes,
    set_route_mtu,
)
from engine.networks.adapters.sysctl import read_sysctl, write_sysctl
from engine.networks.adapters.user_namespace import create_namespaces
from engine.networks.ports.network import (
    BridgeSpec,
    DefaultRoute,
    LinkSpec,
    RepairResult,
    UserNamespace,
)
from skep.api.subnet_choice import is_default_route
from skep.api.types.deploys.readiness import TcpListener
from skep.process.tasks import finish_in_thread

T = TypeVar("T")

OVERLAY_DIRECTORY = "overlay"
"""The directory of overlay network namespaces, a sibling of the container namespace directory."""

_NOT_FOUND_ERRNOS = {errno.ENODEV, errno.ENOENT}
_MAX_THREADS = 8
_GUEST_PORT_KINDS = frozenset({"veth", "tun"})
_LINK_REMOVAL_TIMEOUT_S = 3.0
_IPV6_SYSCTL_DIRECTORY = Path("/proc/sys/net/ipv6")
_FORWARDING_SYSCTLS = {4: "net/ipv4/ip_forward", 6: "net/ipv6/conf/all/forwarding"}


class KernelLinks:
    """Implements `Links`.

    Each network namespace is bind-mounted at `directory`/KEY, and user namespaces in the sibling
    directory `userns`. `filters_loopback` means that the firewall prevents containers from
    reaching 127.0.0.0/8. Only then is it safe to enable `route_localnet`, which is required for
    ports that are published on 127.0.0.1.
    """

    def __init__(self, directory: Path, *, filters_loopback: bool = True) -> None:
        self._directory = directory
        self._userns_directory = directory.with_name("userns")
        self._host = NetlinkSocket()
        self._bridges = HostBridges(self._host, filters_loopback=filters_loopback)
        self._routes_lock = asyncio.Lock()
        # Source routes by namespace. The kernel deletes them with their link, so `attach`
        # adds them again.
        self._source_routes: dict[str, Mapping[str, DefaultRoute]] = {}
        self._thread_limit = asyncio.Semaphore(_MAX_THREADS)

    def namespace_path(self, key: str) -> str:
        """Return the path of a namespace's mount, whether it exists or not."""
        return f"{self._directory}/{key}"  # hot path: avoid the cost of building a `Path`

    def user_namespace_path(self, key: str) -> str:
        """Return the path of the user namespace created with a network namespace, if any."""
        return str(self._userns_directory / key)

    async def open_namespace(
        self, key: str, links: Sequence[LinkSpec], owner: UserNamespace | None = None
    ) -> None:
        """Create a namespace with the given links, and set its loopback up. Errors: Internal."""
        await self._run(lambda: self._open(key, links, owner))

    async def close_namespace(self, key: str, host_names: Sequence[str]) -> None:
        """Delete a namespace, if it exists, and wait until its links have been removed."""
        self._source_routes.pop(key, None)
        await finish_in_thread(self._unmount, key)
        # The kernel deletes a namespace's links asynchronously and in batches, which is cheap;
        # deleting each explicitly would block all netlink users for 20 ms.
        for host_name in host_names:
            if not await _wait_until_removed(host_name):
                await self.delete_host_link(host_name)

    async def list_listeners(self, namespace_path: str) -> list[TcpListener]:
        """Return the listening TCP sockets of a namespace ("" for the host). Errors: OSError."""
        return await run_in_new_thread(lambda: read_listeners(namespace_path))

    async def connect_loopback(self, namespace_path: str, port: int) -> socket.socket:
        """Connect to a loopback TCP port in a namespace ("" for the host). Errors: OSError."""
        return await sandbox_links.connect_loopback(namespace_path, port)

    async def attach(self, key: str, link: LinkSpec) -> None:
        """Add a link to an existing namespace. Errors: Internal."""
        await self._run(lambda: self._attach(self._directory / key, link))
        routes = self._source_routes.get(key, {})
        if any(route.link == link.name for route in routes.values()):
            await self.route_by_source(key, routes)

    async def remove_link(self, key: str, link: LinkSpec) -> None:
        """Remove a link from a namespace, if the link exists. Errors: Internal."""
        if link.kind == "veth" and not link.bridge_namespace:
            await self.delete_host_link(link.host_name)
        elif link.kind == "moved":
            await self._run(lambda: sandbox_links.move_out(self._directory / key, link))
        else:
            await self._run(lambda: _delete_in_namespace(self._directory / key, link.name))

    async def set_route_mtu(
        self, key: str, link: str, mtus: Mapping[int, int], *, may_increase: bool
    ) -> None:
        """Set the MTU of the routes over a namespace's link, by IP version. Errors: Internal."""
        path = self._directory / key
        await self._run(lambda: set_route_mtu(path, link, mtus, may_increase=may_increase))

    async def set_default_routes(self, key: str, routes: Sequence[DefaultRoute]) -> None:
        """Replace a namespace's default routes. Errors: Internal."""
        await self._run(lambda: set_default_routes(self._directory / key, routes))

    async def route_by_source(self, key: str, routes: Mapping[str, DefaultRoute]) -> None:
        """Add a policy route for each source address in `routes`. Errors: Internal."""
        await self._run(lambda: route_by_source(self._directory / key, routes))
        self._source_routes[key] = routes

    async def ensure_parent(self, name: str) -> bool:
        """Create a parent interface; return False if it exists.

        Errors:  Internal, InvalidArgument.
        """
        return await self._run(lambda: ensure_parent(self._host, name))

    async def delete_host_link(self, host_name: str) -> None:
        """Delete a host interface, if it exists; for a veth, both ends. Errors: Internal."""
        await self._run(lambda: delete_link(self._host, host_name))

    async def ensure_bridge(self, spec: BridgeSpec) -> None:
        """Create the bridge, or configure the existing one. Errors: Internal."""
        await self._run(lambda: self._bridges.ensure(spec))

    async def remove_bridge(self, spec: BridgeSpec) -> None:
        """Remove the bridge that was created for a spec, if it exists. Errors: Internal."""
        await self._run(lambda: self._bridges.remove(spec))

    async def restore_bridges(self) -> RepairResult:
        """Repair the bridges that `ensure_bridge` created. Errors: Internal."""
        return await self._run(self._bridges.restore)

    async def list_attached_links(self) -> dict[str, str]:
        """Map each bridge port on the host to its bridge, by name; omit ports that are down."""
        return await self._run(lambda: host_links.list_attached_links(self._host))

    async def is_attached(self, host_name: str, bridge: str) -> bool:
        """Return whether a host link exists, is up, and is a port of this bridge."""
        return await self._run(lambda: host_links.is_attached(self._host, host_name, bridge))

    async def set_up(self, host_name: str) -> bool:
        """Set a host link up; return False if it was already up. Errors: Internal."""
        return await self._run(lambda: host_links.set_up(self._host, host_name))

    async def list_host_addresses(self) -> set[str]:
        """Return the host's IP addresses. Errors: Internal."""
        return await self._run(lambda: host_links.list_addresses(self._host))

    @property
    def netlink_port(self) -> int:
        """The netlink port id that identifies this object's changes in kernel notifications."""
        return self._host.port

    async def set_host_routes(self, spec: BridgeSpec, addresses: Collection[str]) -> None:
        """Route only these IPv4 addresses to the bridge; if there are none, route its subnets.

        Concurrent calls are applied in order. Errors: Internal.
        """
        async with self._routes_lock:
            await self._run(lambda: self._bridges.set_host_routes(spec, addresses))

    def has_ipv6(self) -> bool:
        """Return whether the kernel has IPv6."""
        return _IPV6_SYSCTL_DIRECTORY.is_dir()

    async def is_forwarding(self, version: int) -> bool:
        """Return whether forwarding is enabled for an IP version; True if its sysctl is missing."""
        return await self._run(lambda: read_sysctl(_FORWARDING_SYSCTLS[version]) != "0")

    async def list_virtual_uplinks(self) -> set[str]:
        """Return the virtual interfaces that connect the host to its own networks.

        These are bridges with a physical port, and veths with an IP address. Errors: Internal.
        """
        return await self._run(self._read_virtual_uplinks)

    async def enable_forwarding(self, *, ipv6: bool, key: str = "") -> None:
        """Enable IP forwarding on the host, or in the namespace `key`. Errors: Internal."""
        path = self._directory / key if key else None
        await self._run(lambda: _enable_forwarding(path, ipv6=ipv6))

    async def adopt(self, link: LinkSpec) -> bool:
        """Reattach a veth's host end to its bridge; return False if the veth does not exist."""
        return await self._run(lambda: self._adopt(link))

    async def list_host_subnets(self, exclude: Collection[str] = ()) -> list[str]:
        """Return the subnets of the host's addresses and routes, ignoring links in `exclude`."""
        return await self._run(lambda: self._read_host_subnets(exclude))

    async def list_bridge_addresses(self, name: str) -> list[str]:
        """Return the addresses of an interface in CIDR form; [] if it does not exist."""
        return await self._run(lambda: self._read_addresses(name))

    async def list_namespaces(self) -> set[str]:
        """Return the keys of the namespaces on disk."""
        return await self._run(
            lambda: {
                *namespaces.list_pinned(self._directory),
                *namespaces.list_pinned(self._userns_directory),
            }
        )

    async def has_namespace(self, key: str) -> bool:
        """Return whether a namespace is mounted; a reboot leaves only its empty mount point."""
        return await self._run(lambda: is_pinned(self._directory / key))

    async def recover_namespaces(
        self, monitor_pids: Sequence[int], pids: Mapping[str, int]
    ) -> list[str]:
        """Remount live namespaces that have lost their bind mounts; return their keys."""

        def recover() -> list[str]:
            keys = namespaces.recover_pins(self._directory, monitor_pids, pids)
            namespaces.recover_pins(self._userns_directory, monitor_pids, {})
            overlays = self._directory.with_name(OVERLAY_DIRECTORY)
            return keys + namespaces.recover_pins(overlays, monitor_pids, {})

        return await self._run(recover)

    async def list_bridge_ports(self, bridge: str) -> set[str]:
        """Return the names of the bridge's ports; empty when there is no bridge."""
        return await self._run(lambda: self._read_bridge_ports(bridge))

    def close(self) -> None:
        """Close the netlink socket."""
        self._host.close()

    async def _run(self, work: Callable[[], T]) -> T:
        async with self._thread_limit:
            return await run_in_new_thread(work)

    def _open(self, key: str, links: Sequence[LinkSpec], owner: UserNamespace | None) -> None:
        path = self._directory / key
        with translate_errors("create the network namespace"):
            if owner is None:
                unshare_network(path)
            else:
                create_namespaces(path, self._userns_directory / key, owner)
        created_names: list[str] = []
        try:
            with translate_errors("set up the container's network"):
                if owner is not None:
                    enter_network(path)
                # Opened after the thread has switched namespaces, so it belongs to the new one.
                with closing(NetlinkSocket()) as sandbox_socket:
                    sandbox_socket.send(netlink.set_up(netlink.LOOPBACK_INDEX))
                    for link in links:
                        created_names.append(link.host_name)
                        self._create_link(path, sandbox_socket, link)
        except BaseException:
            for name in filter(None, created_names):
                delete_link(self._host, name)
            self._unmount(key)
            raise

    def _attach(self, path: Path, link: LinkSpec) -> None:
        with translate_errors("connect the container to the network"):
            enter_network(path)
            sandbox_socket = NetlinkSocket()
            try:
                self._create_link(path, sandbox_socket, link)
            except BaseException:
                if name := link.name if link.bridge_namespace else link.host_name:
                    delete_link(sandbox_socket if link.bridge_namespace else self._host, name)
                raise
            finally:
                sandbox_socket.close()

    def _create_link(self, path: Path, sandbox_socket: NetlinkSocket, link: LinkSpec) -> None:
        """Create a link and configure its container end. The thread must be in the namespace."""
        if link.kind == "veth":
            self._create_veth(path, link)
        elif link.kind == "moved":
            sandbox_links.move_in(self._host, path, link)
        else:
            create_subinterface(self._host, sandbox_socket, path, link)
        self._configure_link(sandbox_socket, link)

    def _create_veth(self, path: Path, link: LinkSpec) -> None:
        if link.bridge_namespace:
            connect_to_overlay(path, link)
            return
        bridge_index = self._host.index_of(link.bridge)
        with path.open("rb") as namespace:
            message = netlink.add_veth(
                link.host_name, bridge_index, link.name, link.mac, link.mtu, namespace.fileno()
            )
            self._host.send(message, *_build_bridge_port_messages(link))

    def _configure_link(self, sandbox_socket: NetlinkSocket, link: LinkSpec) -> None:
        has_ipv6 = any(ip_interface(address).version == 6 for address in link.addresses)
        # Set before the link is up, to disable SLAAC and router advertisements.
        write_sysctl(f"net/ipv6/conf/{link.name}/disable_ipv6", "0" if has_ipv6 else "1")
        if has_ipv6:
            write_sysctl(f"net/ipv6/conf/{link.name}/accept_ra", "0")
            write_sysctl(f"net/ipv6/conf/{link.name}/autoconf", "0")
        for path, value in link.sysctls:
            if not write_sysctl(path, value):
                raise OSError(errno.ENOENT, f"no such setting: {path.replace('/', '.')}")
        index = socket.if_nametoindex(link.name)
        sandbox_socket.send(
            netlink.set_up(index),
            *(netlink.add_address(index, address) for address in link.addresses),
            *(netlink.add_onlink_route(index, subnet) for subnet in link.onlink_subnets),
            *(netlink.add_route(index, subnet, next_hop) for subnet, next_hop in link.routes),
            *(netlink.add_default_route(index, gateway) for gateway in link.gateways),
        )

    def _unmount(self, key: str) -> None:
        with translate_errors("remove the network namespace"):
            unpin_namespace(self._directory / key)
            unpin_namespace(self._userns_directory / key)

    def _adopt(self, link: LinkSpec) -> bool:
        with translate_errors(f"reattach {link.host_name} to {link.bridge}"):
            bridge_index = self._host.index_of(link.bridge)
            try:
                self._host.send(
                    netlink.set_master(link.host_name, bridge_index),
                    *_build_bridge_port_messages(link),
                )
            except NetlinkError as error:
                if error.errno not in _NOT_FOUND_ERRNOS:
                    raise
                return False
            return True

    def _read_host_subnets(self, exclude: Collection[str]) -> list[str]:
        with translate_errors("read the host's addresses"):
            names = {link.index: link.name for link in netlink.list_links(self._host)}
            addresses, routes = netlink.list_addresses(self._host), netlink.list_routes(self._host)
            subnets = {
                str(ip_interface(address).network)
                for index, address in addresses + routes
                if names.get(index) not in exclude and not is_default_route(address)
            }
            return sorted(subnets)

    def _read_addresses(self, name: str) -> list[str]:
        with translate_errors("read the host's addresses"):
            if not link_exists(name):
                return []
            index = socket.if_nametoindex(name)
            return [
                address
                for link_index, address in netlink.list_addresses(self._host)
                if link_index == index and not ip_interface(address).is_link_local
            ]

    def _read_virtual_uplinks(self) -> set[str]:
        with translate_errors("read the host's interfaces"):
            all_links = netlink.list_links(self._host)
            links_with_address = {
                index
                for index, address in netlink.list_addresses(self._host)
                if not ip_interface(address).is_link_local
            }
        uplink_bridges = {link.master for link in all_links if link.kind not in _GUEST_PORT_KINDS}
        return {
            link.name
            for link in all_links
            if (link.kind == "bridge" and link.index in uplink_bridges)
            or (link.kind == "veth" and link.index in links_with_address and not link.master)
        }

    def _read_bridge_ports(self, bridge: str) -> set[str]:
        with translate_errors("read the host's interfaces"):
            all_links = netlink.list_links(self._host)
            index = next((link.index for link in all_links if link.name == bridge), None)
            return {link.name for link in all_links if index is not None and link.master == index}


def _build_bridge_port_messages(link: LinkSpec) -> list[NetlinkMessage]:
    # Set the group first, so that a live port stays isolated while its `isolated` flag is cleared.
    group = [netlink.set_group(link.host_name, link.group)] if link.group else []
    # Hairpin mode is needed because, with bridge netfilter, packets from a container to its own
    # published port leave the bridge through the port on which they arrived.
    return [
        *group,
        netlink.set_bridge_port_flags(link.host_name, hairpin=True, isolated=link.is_isolated),
    ]


def _delete_in_namespace(path: Path, name: str) -> None:
    with namespaces.enter_namespace(path, f"delete the interface {name}") as sandbox_socket:
        delete_link(sandbox_socket, name)


async def _wait_until_removed(host_name: str) -> bool:
    delay_s, waited_s = 0.005, 0.0
    while waited_s < _LINK_REMOVAL_TIMEOUT_S:
        if not link_exists(host_name):
            return True
        await asyncio.sleep(delay_s)
        waited_s += delay_s
        delay_s = min(delay_s * 1.5, 0.1)
    return False


def _enable_forwarding(path: Path | None, *, ipv6: bool) -> None:
    with translate_errors("enable IP forwarding"):
        if path is not None:
            enter_network(path)
        write_sysctl(_FORWARDING_SYSCTLS[4], "1")
        if ipv6 and read_sysctl(_FORWARDING_SYSCTLS[6]) == "0":
            # A forwarding host ignores router advertisements by default, and would lose its route.
            for interface in os.listdir(_IPV6_SYSCTL_DIRECTORY / "conf"):
                if read_sysctl(f"net/ipv6/conf/{interface}/accept_ra") == "1":
                    write_sysctl(f"net/ipv6/conf/{interface}/accept_ra", "2")
            write_sysctl(_FORWARDING_SYSCTLS[6], "1")
