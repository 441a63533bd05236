"""Set up a sandbox's special interfaces: loopback, overlay veth pairs and plugin interfaces."""

from __future__ import annotations

import asyncio
import socket
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

from engine.adapters.own_thread import run_in_new_thread
from engine.networks.adapters import namespaces, netlink, netlink_overlay
from engine.networks.adapters.host_links import link_exists, translate_errors
from engine.networks.adapters.netlink_socket import NetlinkSocket
from engine.networks.adapters.netns import enter_network, is_pinned
from engine.networks.ports.network import LinkSpec

_CONNECT_TIMEOUT_S = 10.0

_OWN_NAMESPACE = Path("/proc/thread-self/ns/net")


async def connect_loopback(namespace_path: str, port: int) -> socket.socket:
    """Return a non-blocking socket, connected over IPv4 or, failing that, IPv6. Errors: OSError."""
    try:
        return await _connect(namespace_path, socket.AF_INET, ("127.0.0.1", port))
    except ConnectionRefusedError:
        with suppress(OSError):  # the namespace may have no IPv6, so the first error is more useful
            return await _connect(namespace_path, socket.AF_INET6, ("::1", port))
        raise


async def _connect(
    namespace_path: str, family: socket.AddressFamily, address: tuple[str, int]
) -> socket.socket:
    connection = await run_in_new_thread(
        partial(_create_socket, namespace_path, family), socket.socket.close
    )
    try:
        async with asyncio.timeout(_CONNECT_TIMEOUT_S):
            await asyncio.get_running_loop().sock_connect(connection, address)
    except BaseException:
        connection.close()
        raise
    return connection


def _create_socket(namespace_path: str, family: socket.AddressFamily) -> socket.socket:
    """Create a socket in a namespace. The socket remains there after the calling thread exits."""
    if namespace_path:
        enter_network(Path(namespace_path))
    connection = socket.socket(family)
    connection.settimeout(0)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def connect_to_overlay(path: Path, link: LinkSpec) -> None:
    """Create a veth pair between the container's namespace at `path` and the overlay's bridge.

    The container's end is left down. The calling thread must be in the container's namespace; it
    enters the overlay's namespace briefly and then switches back.
    Errors:  OSError; no interface is left behind.
    """
    with path.open("rb") as namespace:
        enter_network(Path(link.bridge_namespace))
        try:
            # A socket stays in the namespace where it was opened.
            overlay_socket = NetlinkSocket()
        finally:
            enter_network(path)
        with closing(overlay_socket):
            _create_veth(overlay_socket, link, namespace.fileno())


def _create_veth(overlay_socket: NetlinkSocket, link: LinkSpec, namespace_fd: int) -> None:
    bridge = overlay_socket.index_of(link.bridge)
    # Delete any veth with this name that was left over from a crash.
    overlay_socket.send(
        netlink.delete_link(link.host_name), ignore=netlink_overlay.NOT_FOUND_ERRNOS
    )
    overlay_socket.send(
        netlink.add_veth(link.host_name, bridge, link.name, link.mac, link.mtu, namespace_fd),
        *netlink_overlay.add_bridge_port(link.host_name, bridge),
    )
    index = overlay_socket.index_of(link.host_name)
    overlay_socket.send(netlink_overlay.add_port_fdb_entry(index, link.mac))


def move_in(host: NetlinkSocket, path: Path, link: LinkSpec) -> None:
    """Move a host interface into the namespace at `path`. Errors: NetworkFailed."""
    action = f"take the interface {link.parent} from the plugin {link.plugin}"
    with translate_errors(action), path.open("rb") as namespace:
        index = host.index_of(link.parent)
        host.send(netlink.move_link(index, link.name, link.mac, namespace.fileno()))


def move_out(path: Path, link: LinkSpec) -> None:
    """Undo `move_in`, if the interface exists. The thread must be in the host's namespace.

    Errors:  NetworkFailed.
    """
    if not is_pinned(path):
        return
    action = f"return the interface {link.parent} to the plugin {link.plugin}"
    with _OWN_NAMESPACE.open("rb") as host, namespaces.enter_namespace(path, action) as sandbox:
        if link_exists(link.name):
            index = sandbox.index_of(link.name)
            sandbox.send(netlink.move_link(index, link.parent, "", host.fileno()))
