"""Links of containers into the namespaces of overlay networks."""

from __future__ import annotations

import os
from pathlib import Path

from engine.adapters.network import netlink, netlink_overlay
from engine.adapters.network.netlink import NetlinkSocket
from engine.adapters.network.netns import enter_network
from engine.ports.network import LinkSpec


def plug_into_overlay(path: Path, link: LinkSpec) -> None:
    """Create a veth pair between the container's namespace at `path` and the overlay's bridge.

    The container's end stays down.
    The thread is in the container's namespace before and after.
    Errors:  OSError, which leaves nothing behind.
    """
    target = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        enter_network(Path(link.bridge_namespace))
        try:
            # A socket stays in the namespace where it was opened.
            space = NetlinkSocket()
        finally:
            enter_network(path)
        try:
            _make(space, link, target)
        finally:
            space.close()
    finally:
        os.close(target)


def _make(space: NetlinkSocket, link: LinkSpec, target: int) -> None:
    bridge = space.index_of(link.bridge)
    # A leftover of a crash, from an earlier link of this container, would block the new one.
    space.send(netlink.delete_link(link.host_name), ignore=netlink_overlay.GONE)
    space.send(
        netlink.add_veth(link.host_name, bridge, link.name, link.mac, link.mtu, target),
        *netlink_overlay.make_port(link.host_name, bridge),
    )
    index = space.index_of(link.host_name)
    space.send(netlink_overlay.forward_to_port(index, link.mac))
