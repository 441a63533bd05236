"""A host between two networks, with a firewall of its own: what was closed stays closed."""

from __future__ import annotations

import secrets
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field

import pytest

from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.network_harness import run
from tests.integration.node.node import Node, wait_until

HOST, OUTSIDE, BEHIND = "10.251.1.1", "10.251.1.2", "10.251.2.2"
_SERVE = "import socket; s = socket.create_server(('', 80)); print(flush=True)\nwhile 1: s.accept()"
_CONNECT = "import socket, sys; socket.create_connection((sys.argv[1], int(sys.argv[2])), 1)"


@dataclass
class HostNode(Node):
    """A daemon in a network namespace that is a host with the interfaces `out` and `back`."""

    prefix: str = field(default_factory=lambda: f"h{secrets.token_hex(3)}")

    @property
    def command(self) -> list[str]:
        """The daemon's command line."""
        return [*self.inside("host"), *super().command]

    def inside(self, place: str) -> list[str]:
        """Return what runs a command at a place: host, out or back."""
        return ["nsenter", f"--net=/run/netns/{self.prefix}-{place}"]

    def do(self, command: str, place: str = "host") -> None:
        """Run a command there."""
        done = run(*self.inside(place), *command.split())
        assert 0 == done.returncode, done.stderr

    def is_reached(self, address: str, port: int, place: str = "out") -> bool:
        """Tell whether a connection from that place is accepted."""
        command = [*self.inside(place), sys.executable, "-c", _CONNECT, address, str(port)]
        return 0 == run(*command).returncode

    def make_networks(self) -> None:
        """Make the namespaces and the two cables."""
        for place in ("host", "out", "back"):
            assert 0 == run("ip", "netns", "add", f"{self.prefix}-{place}").returncode
            self.do("ip link set lo up", place)
        for place, here, there in (("out", HOST, OUTSIDE), ("back", "10.251.2.1", BEHIND)):
            self.do(f"ip link add {place} type veth peer eth0 netns {self.prefix}-{place}")
            self.do(f"ip addr add {here}/24 dev {place}")
            self.do(f"ip link set {place} up")
            self.do(f"ip addr add {there}/24 dev eth0", place)
            self.do("ip link set eth0 up", place)
            self.do(f"ip route add default via {here}", place)
        self.do("sysctl -qw net.ipv4.ip_forward=0")

    def remove_networks(self) -> None:
        """Take the namespaces away."""
        for place in ("host", "out", "back"):
            run("ip", "netns", "del", f"{self.prefix}-{place}")


@pytest.fixture(scope="module")
def host() -> Iterator[HostNode]:
    """Lend a host whose forwarding was off, with a web server in a container on port 8080."""
    fresh = new_node()
    node = HostNode(fresh.root, fresh.name, fresh.flags)
    try:
        node.make_networks()
        with with_busybox(node):
            node.docker("run", "-d", "-p", "8080:80", "busybox", "httpd", "-f", "-h", "/etc")
            wait_until(lambda: node.is_reached(HOST, 8080), "the published port")
            yield node
    finally:
        node.remove_networks()


@pytest.fixture
def served_behind(host: HostNode) -> Iterator[None]:
    """Answer on port 80 in the network behind the host."""
    command = [*host.inside("back"), sys.executable, "-c", _SERVE]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as server:
        assert server.stdout is not None
        server.stdout.readline()
        yield
        server.kill()


@pytest.mark.usefixtures("served_behind")
def test_a_flushed_ruleset_opens_nothing_for_long(host: HostNode) -> None:
    """The service of nftables does it whenever it is started."""
    host.stop()
    host.start()

    host.do("nft flush ruleset")

    wait_until(lambda: host.is_reached(HOST, 8080), "the published port to be back")
    assert not host.is_reached(BEHIND, 80)


@pytest.mark.usefixtures("served_behind")
def test_a_host_that_was_no_router_becomes_none(host: HostNode) -> None:
    """Containers need forwarding, which is one switch for all interfaces."""
    inner = host.docker("run", "--rm", "busybox", "nc", "-w", "2", BEHIND, "80", stdin=b"")

    assert 0 == inner.returncode
    assert not host.is_reached(BEHIND, 80)

    host.stop()
    assert not host.is_reached(BEHIND, 80), "the kernel goes on forwarding without the daemon"

    host.flags = [*host.flags, "--ip-forward-no-drop"]
    host.start()
    assert host.is_reached(BEHIND, 80)


@pytest.mark.parametrize(
    "refusal", ["-P FORWARD DROP", "-A FORWARD -j REJECT"], ids=["policy", "last rule"]
)
def test_a_firewall_that_comes_later_closes_what_it_names_and_no_more(
    host: HostNode, refusal: str
) -> None:
    """As `ufw enable` does, and rules in DOCKER-USER."""
    host.do(f"iptables {refusal}")
    wait_until(lambda: host.is_reached(HOST, 8080), "the port to be open again")

    host.do("iptables -I FORWARD -i out -p tcp --dport 80 -j DROP")
    assert not host.is_reached(HOST, 8080)

    host.do("iptables -D FORWARD -i out -p tcp --dport 80 -j DROP")
    host.do("iptables -N LATER")
    host.do("iptables -A LATER -i out -p tcp --dport 80 -j DROP")
    host.do("iptables -A FORWARD -j LATER")
    if "REJECT" not in refusal:
        wait_until(lambda: not host.is_reached(HOST, 8080), "ours to go behind the new rule")

    host.do("iptables -F")
    host.do("iptables -X LATER")
    host.do("iptables -P FORWARD ACCEPT")
