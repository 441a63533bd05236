"""Create the veth pairs that connect containers to an overlay network's namespace."""

from __future__ import annotations

import os
from pathlib import Path

from engine.adapters.network import netlink, netlink_overlay
from engine.adapters.network.netlink_socket import NetlinkSocket
from engine.adapters.network.netns import enter_network
from engine.ports.network import LinkSpec


def connect_to_overlay(path: Path, link: LinkSpec) -> None:
    """Create a veth pair between the container's namespace at `path` and the overlay's bridge.

    The container's end stays down.
    The thread is in the container's namespace before and after.
    Errors:  OSError; no interface is left behind.
    """
    namespace_fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        enter_network(Path(link.bridge_namespace))
        try:
            # A socket stays in the namespace where it was opened.
            overlay_socket = NetlinkSocket()
        finally:
            enter_network(path)
        try:
            _create_veth(overlay_socket, link, namespace_fd)
        finally:
            overlay_socket.close()
    finally:
        os.close(namespace_fd)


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
