"""Create macvlan and ipvlan subinterfaces, and their VLAN or dummy parent interfaces."""

from __future__ import annotations

import secrets
from pathlib import Path

from engine.networks.adapters import netlink
from engine.networks.adapters.host_links import (
    delete_link,
    link_exists,
    require_link_kind,
    translate_errors,
)
from engine.networks.adapters.netlink_socket import NetlinkMessage, NetlinkSocket
from engine.networks.core.link_names import DUMMY_PREFIX
from engine.networks.ports.network import LinkSpec
from skep.api.errors import InvalidArgument

_MAX_VLAN_ID = 4094


def ensure_parent(host: NetlinkSocket, name: str) -> bool:
    """Create a parent interface; return False if it already exists.

    Errors:  NetworkFailed, LinkKindUnsupported, InvalidArgument if the name denotes neither a
             dummy nor a VLAN interface.
    """
    if link_exists(name):
        return False
    with translate_errors(f"create the parent interface {name}"):
        kind, message = _build_parent_message(host, name)
        with require_link_kind(kind):
            host.send(message)
    return True


def create_subinterface(
    host: NetlinkSocket, sandbox: NetlinkSocket, path: Path, link: LinkSpec
) -> None:
    """Create a subinterface of the link's parent inside the namespace at `path`.

    Errors:  OSError, LinkKindUnsupported.
    """
    parent_index = host.index_of(link.parent)
    # Older kernels refuse a name that exists on the host, such as eth0, even for another namespace.
    name = f"sub{secrets.token_hex(4)}"
    with path.open("rb") as namespace, require_link_kind(link.kind):
        host.send(
            netlink.add_subinterface(
                link.kind, link.mode, parent_index, name, link.mac, link.mtu, namespace.fileno()
            )
        )
    try:
        sandbox.send(netlink.rename_link(sandbox.index_of(name), link.name))
    except OSError:
        delete_link(sandbox, name)
        raise


def _build_parent_message(host: NetlinkSocket, name: str) -> tuple[str, NetlinkMessage]:
    """Return the kind of a new parent, and the message that creates it."""
    if name.startswith(DUMMY_PREFIX):
        return "dummy", netlink.add_dummy(name)
    parent, _, vlan_id = name.rpartition(".")
    is_vlan = vlan_id.isascii() and vlan_id.isdigit() and 1 <= int(vlan_id) <= _MAX_VLAN_ID
    if not parent or not is_vlan:
        raise InvalidArgument(f"parent interface {name} was not found on the host")
    if not link_exists(parent):
        raise InvalidArgument(f"parent interface {parent} was not found on the host")
    return "vlan", netlink.add_vlan(name, host.index_of(parent), int(vlan_id))
