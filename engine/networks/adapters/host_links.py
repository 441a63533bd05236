"""Look up and delete interfaces of the host, and translate the kernel's errors."""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterator
from contextlib import contextmanager

from engine.networks.adapters import netlink
from engine.networks.adapters.netlink_socket import NetlinkError, NetlinkSocket
from skep.api.errors import Internal

_NOT_FOUND_ERRNOS = {errno.ENODEV, errno.ENOENT}
# The kernel modules that are not named after their link kind.
_MODULES = {"vlan": "8021q"}


class NetworkFailed(Internal):
    """The kernel refused a change that a network needs."""

    def __init__(self, action: str, error: OSError) -> None:
        super().__init__(f"failed to {action}: {error.strerror or error}")


class LinkKindUnsupported(Internal):
    """The kernel does not support this link type."""

    def __init__(self, kind: str) -> None:
        super().__init__(
            f"the kernel lacks {kind} interfaces: load its module {_MODULES.get(kind, kind)}, "
            "or use the bridge driver"
        )


def link_exists(name: str) -> bool:
    """Return whether an interface with this name exists in the thread's network namespace."""
    try:
        socket.if_nametoindex(name)
    except OSError:
        return False
    return True


def list_attached_links(connection: NetlinkSocket) -> dict[str, str]:
    """Map the name of each bridge port that is up to its bridge's name. Errors: NetworkFailed."""
    with translate_errors("read the host's interfaces"):
        links = netlink.list_links(connection)
    names = {link.index: link.name for link in links}
    return {link.name: names[link.master] for link in links if link.is_up and link.master in names}


def is_attached(connection: NetlinkSocket, name: str, bridge: str) -> bool:
    """Return whether a link exists, is up, and is a port of this bridge. Errors: NetworkFailed."""
    with translate_errors(f"read the interface {name}"):
        try:
            link = netlink.parse_link(connection.get_link(name))
            return link.is_up and link.master == connection.index_of(bridge)
        except NetlinkError as error:
            if error.errno not in _NOT_FOUND_ERRNOS:
                raise
            return False


def set_up(connection: NetlinkSocket, name: str) -> bool:
    """Bring an interface up; return False if it was already up. Errors: NetworkFailed."""
    with translate_errors(f"set the interface {name} up"):
        link = netlink.parse_link(connection.get_link(name))
        if not link.is_up:
            connection.send(netlink.set_up(link.index))
    return not link.is_up


def list_addresses(connection: NetlinkSocket) -> set[str]:
    """Return the IP addresses of all interfaces. Errors: NetworkFailed."""
    with translate_errors("read the host's addresses"):
        return {address.partition("/")[0] for _, address in netlink.list_addresses(connection)}


def delete_link(connection: NetlinkSocket, name: str) -> None:
    """Delete an interface, if it exists. Errors: NetworkFailed."""
    with translate_errors(f"delete the interface {name}"):
        try:
            connection.send(netlink.delete_link(name))
        except NetlinkError as error:
            if error.errno not in _NOT_FOUND_ERRNOS:
                raise


@contextmanager
def require_link_kind(kind: str) -> Iterator[None]:
    """Raise LinkKindUnsupported if the block fails because the kernel lacks this link type."""
    try:
        yield
    except NetlinkError as error:
        if error.errno == errno.EOPNOTSUPP:
            raise LinkKindUnsupported(kind) from error
        raise


@contextmanager
def translate_errors(action: str) -> Iterator[None]:
    """Convert an OSError into NetworkFailed, with `action` in the message."""
    try:
        yield
    except OSError as error:
        raise NetworkFailed(action, error) from error
