"""Create hosts on one LAN, each with its own daemon, and clean up after them."""

from __future__ import annotations

import errno
import secrets
import tempfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

from tests.integration.cluster.host import Host
from tests.integration.cluster.lan import Lan
from tests.integration.cluster.leftovers import find_leftovers
from tests.support.waiting import wait_until

Cluster = list[Host]

LIVE_HOSTS: Cluster = []
"""The hosts that exist now, for the report of a failed test."""


@contextmanager
def hosts_on_a_lan(
    size: int,
    host_class: type[Host] = Host,
    name: str = "",
    lan_class: Callable[[str, int], Lan] = Lan,
) -> Iterator[Cluster]:
    """Yield `size` hosts that are not started yet; on exit, assert that nothing is left.

    With a `name`, every run uses the same directories, so archived data can be restored there.
    """
    roots = [Path(tempfile.gettempdir(), f"skep-{name}-{number}") for number in range(size)]
    if not name:
        name = secrets.token_hex(3)
        roots = [Path(tempfile.mkdtemp(prefix=f"skep-{name}-{n}-")) for n in range(size)]
    lan = lan_class(name, size)
    hosts = [
        host_class(
            roots[number],
            name,
            ("--cgroup-parent", f"/skep-{name}"),
            lan=lan,
            number=number,
        )
        for number in range(size)
    ]
    with ExitStack() as stack:
        stack.callback(_remove_cgroups, name)
        stack.callback(lan.destroy)
        for host in hosts:
            stack.callback(host.destroy)
            LIVE_HOSTS.append(host)
            stack.callback(LIVE_HOSTS.remove, host)
        lan.build()
        yield hosts
    leftovers = find_leftovers(name)
    assert not leftovers, f"the hosts left this behind: {leftovers}"


def start_all(hosts: Cluster) -> None:
    """Start the hosts' daemons concurrently."""
    with ThreadPoolExecutor(len(hosts)) as pool:
        list(pool.map(lambda host: host.start(), hosts))


def _remove_cgroups(name: str) -> None:
    """Remove the cgroups of containers that a crashed daemon left behind."""
    for top in Path("/sys/fs/cgroup").glob(f"*/skep-{name}"):
        for cgroup in (*sorted(top.glob("**/"), reverse=True), top):
            wait_until(partial(_is_removed, cgroup), f"{cgroup} to be free")


def _is_removed(cgroup: Path) -> bool:
    with suppress(FileNotFoundError):
        try:
            cgroup.rmdir()
        except OSError as error:
            if error.errno != errno.EBUSY:
                raise
            return False
    return True
