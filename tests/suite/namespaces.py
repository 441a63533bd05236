"""Give each test process its own network and mount namespace.

Tests that share the kernel's state fail by chance: a browser drops its connections when another
test adds an interface, a new mount namespace keeps another test's mounts busy, and two tests take
the same port or subnet. The new network has no way out, so no test depends on the internet.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from skep.process import linux

_NAMED_NAMESPACES = Path("/run/netns")
_OWN_NETWORK = "/proc/thread-self/ns/net"
# Like a real machine, it has an interface with addresses besides the loopback.
_LINKS = """
link set lo up
link add eth0 type veth peer name uplink
address add 198.51.100.2/24 dev eth0
address add 2001:db8:ffff::2/64 dev eth0 nodad
link set uplink up
link set eth0 up
"""
_machine_network: int | None = None


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--no-namespaces",
        action="store_true",
        help="use the machine's own network and mounts, as tests of its systemd must",
    )


def pytest_configure(config: pytest.Config) -> None:
    is_controller = config.getoption("dist") != "no" and not hasattr(config, "workerinput")
    if not is_controller and not config.getoption("no_namespaces"):
        _enter_new_namespaces()


def _enter_new_namespaces() -> None:
    global _machine_network  # noqa: PLW0603 - a process has one
    machine_network = os.open(_OWN_NETWORK, os.O_RDONLY)
    try:
        linux.unshare(linux.CLONE_NEWNET | linux.CLONE_NEWNS)
    except PermissionError:  # without root, no test can change the kernel's state
        os.close(machine_network)
        return
    _machine_network = machine_network
    linux.mount(None, "/", None, linux.MS_REC | linux.MS_SLAVE, None)
    _NAMED_NAMESPACES.mkdir(exist_ok=True)
    linux.mount("tmpfs", _NAMED_NAMESPACES, "tmpfs", 0, "mode=755")
    subprocess.run(["ip", "-batch", "-"], input=_LINKS, text=True, check=True)


@contextmanager
def machine_network() -> Iterator[None]:
    """Start this thread's processes in the machine's network, so that they can fetch packages."""
    if _machine_network is None:
        yield
        return
    with enter_network(_machine_network):
        yield


@contextmanager
def enter_network(descriptor: int) -> Iterator[None]:
    """Put this thread into a network namespace while the block runs."""
    with open(_OWN_NETWORK, "rb") as own_network:
        linux.setns(descriptor, linux.CLONE_NEWNET)
        try:
            yield
        finally:
            linux.setns(own_network.fileno(), linux.CLONE_NEWNET)
