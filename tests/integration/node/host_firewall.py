"""A host with its own firewall, between two other networks."""

from __future__ import annotations

import secrets
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field

import pytest

from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.network_harness import run
from tests.integration.node.node import Node
from tests.support.waiting import wait_until

HOST, OUTSIDE, BEHIND = "10.251.1.1", "10.251.1.2", "10.251.2.2"
_CONNECT = "import socket, sys; socket.create_connection((sys.argv[1], int(sys.argv[2])), 1)"


@dataclass
class HostNode(Node):
    """A daemon in a network namespace that is a host with the interfaces `out` and `back`."""

    prefix: str = field(default_factory=lambda: f"h{secrets.token_hex(3)}")

    @property
    def command(self) -> list[str]:
        """The daemon's command line."""
        return [*self.enter_prefix("host"), *super().command]

    def enter_prefix(self, namespace: str) -> list[str]:
        """Return the command prefix that enters a namespace: host, out or back."""
        return ["nsenter", f"--net=/run/netns/{self.prefix}-{namespace}"]

    def execute(self, command: str, namespace: str = "host") -> None:
        """Run a command in a namespace."""
        result = run(*self.enter_prefix(namespace), *command.split())
        assert result.returncode == 0, result.stderr

    def can_connect(self, address: str, port: int, namespace: str = "out") -> bool:
        """Return whether a connection from the namespace is accepted."""
        command = [
            *self.enter_prefix(namespace),
            sys.executable,
            "-c",
            _CONNECT,
            address,
            str(port),
        ]
        return run(*command).returncode == 0

    def create_networks(self) -> None:
        """Create the namespaces and the two veth pairs."""
        for namespace in ("host", "out", "back"):
            assert run("ip", "netns", "add", f"{self.prefix}-{namespace}").returncode == 0
            self.execute("ip link set lo up", namespace)
        for namespace, host_address, peer_address in (
            ("out", HOST, OUTSIDE),
            ("back", "10.251.2.1", BEHIND),
        ):
            self.execute(
                f"ip link add {namespace} type veth peer eth0 netns {self.prefix}-{namespace}"
            )
            self.execute(f"ip addr add {host_address}/24 dev {namespace}")
            self.execute(f"ip link set {namespace} up")
            self.execute(f"ip addr add {peer_address}/24 dev eth0", namespace)
            self.execute("ip link set eth0 up", namespace)
            self.execute(f"ip route add default via {host_address}", namespace)
        self.execute("sysctl -qw net.ipv4.ip_forward=0")

    def remove_networks(self) -> None:
        """Delete the namespaces."""
        for namespace in ("host", "out", "back"):
            run("ip", "netns", "del", f"{self.prefix}-{namespace}")


@pytest.fixture(scope="module")
def host() -> Iterator[HostNode]:
    """Yield a host whose forwarding was off, with a web server in a container on port 8080."""
    fresh = new_node()
    node = HostNode(fresh.root, fresh.name, fresh.flags)
    try:
        node.create_networks()
        with with_busybox(node):
            node.docker("run", "-d", "-p", "8080:80", "busybox", "httpd", "-f", "-h", "/etc")
            wait_until(lambda: node.can_connect(HOST, 8080), "the published port")
            yield node
    finally:
        node.remove_networks()
