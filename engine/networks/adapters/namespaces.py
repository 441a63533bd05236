"""List bind-mounted (pinned) network namespaces, and open netlink sockets inside them."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

from engine.networks.adapters.host_links import translate_errors
from engine.networks.adapters.netlink_socket import NetlinkSocket
from engine.networks.adapters.netns import enter_network, is_pinned, repin_namespace


def list_pinned(directory: Path) -> Iterator[str]:
    """Yield the names of the namespaces in `directory`, or nothing if it does not exist."""
    if directory.is_dir():
        yield from os.listdir(directory)


def recover_pins(
    directory: Path, monitor_pids: Sequence[int], pids: Mapping[str, int]
) -> list[str]:
    """Remount the namespaces in `directory` that have lost their mounts; return their names.

    monitor_pids:  processes in an earlier daemon's mount namespace, which may still see the mounts.
    pids:          maps a network namespace's name to a process inside it, if one exists.
    """
    recovered = []
    for name in list_pinned(directory):
        path = directory.resolve() / name
        if is_pinned(path):
            continue
        sources = [Path(f"/proc/{pid}/root{path}") for pid in monitor_pids]
        if name in pids:
            sources.insert(0, Path(f"/proc/{pids[name]}/ns/net"))
        if repin_namespace(path, sources):
            recovered.append(name)
    return recovered


@contextmanager
def enter_namespace(path: Path, action: str) -> Iterator[NetlinkSocket]:
    """Move the thread into a namespace, yield a netlink socket there, and translate errors.

    Errors:  NetworkFailed, which names the `action`.
    """
    with translate_errors(action):
        enter_network(path)
        with closing(NetlinkSocket()) as socket:
            yield socket
