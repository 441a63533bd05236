"""Move the interfaces that network plugins create into a container's namespace, and back."""

from __future__ import annotations

from pathlib import Path

from engine.adapters.network import namespaces, netlink
from engine.adapters.network.host_links import link_exists, translate_errors
from engine.adapters.network.netlink_socket import NetlinkSocket
from engine.adapters.network.netns import is_pinned
from engine.ports.network import LinkSpec

_OWN_NAMESPACE = Path("/proc/thread-self/ns/net")


def move_in(host: NetlinkSocket, path: Path, link: LinkSpec) -> None:
    """Move an interface of the host into the namespace at `path`. Errors: NetworkFailed."""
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
