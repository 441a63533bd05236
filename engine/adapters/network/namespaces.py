"""Network namespaces mounted in a directory: list them, and open a netlink socket inside."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from engine.adapters.network.host_links import translate_errors
from engine.adapters.network.netlink import NetlinkSocket
from engine.adapters.network.netns import enter_network


def pinned(directory: Path) -> Iterator[str]:
    """Yield the names in the directory, if it exists."""
    if directory.is_dir():
        yield from os.listdir(directory)


@contextmanager
def inside(path: Path, what: str) -> Iterator[NetlinkSocket]:
    """Move the thread into a namespace, lend a socket there, and translate errors.

    Errors:  NetworkFailed, with the purpose.
    """
    with translate_errors(what):
        enter_network(path)
        socket = NetlinkSocket()
        try:
            yield socket
        finally:
            socket.close()
