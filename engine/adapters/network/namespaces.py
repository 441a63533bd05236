"""List bind-mounted (pinned) network namespaces, and open netlink sockets inside them."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from engine.adapters.network.host_links import translate_errors
from engine.adapters.network.netlink_socket import NetlinkSocket
from engine.adapters.network.netns import enter_network


def list_pinned(directory: Path) -> Iterator[str]:
    """Yield the names of the namespaces in `directory`, or nothing if it does not exist."""
    if directory.is_dir():
        yield from os.listdir(directory)


@contextmanager
def enter_namespace(path: Path, action: str) -> Iterator[NetlinkSocket]:
    """Move the thread into a namespace, yield a netlink socket there, and translate errors.

    Errors:  NetworkFailed, which names the `action`.
    """
    with translate_errors(action):
        enter_network(path)
        socket = NetlinkSocket()
        try:
            yield socket
        finally:
            socket.close()
