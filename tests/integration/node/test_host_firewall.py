"""On a host between two networks, the daemon opens nothing that the host's firewall blocks."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator

import pytest

from tests.integration.node.host_firewall import BEHIND, HOST, HostNode, host
from tests.support.waiting import wait_until

__all__ = ["host"]

_SERVE = "import socket; s = socket.create_server(('', 80)); print(flush=True)\nwhile 1: s.accept()"


@pytest.fixture
def backend_server(host: HostNode) -> Iterator[None]:
    """Run a server on port 80 in the network behind the host."""
    command = [*host.enter_prefix("back"), sys.executable, "-c", _SERVE]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as server:
        assert server.stdout is not None
        server.stdout.readline()
        yield
        server.kill()


@pytest.mark.usefixtures("backend_server")
def test_rules_are_restored_after_a_ruleset_flush(host: HostNode) -> None:
    """The nftables service flushes the ruleset whenever it starts."""
    host.stop()
    host.start()

    host.execute("nft flush ruleset")

    wait_until(lambda: host.can_connect(HOST, 8080), "the published port to be back")
    assert not host.can_connect(BEHIND, 80)


@pytest.mark.usefixtures("backend_server")
def test_enabling_ip_forward_does_not_turn_the_host_into_a_router(host: HostNode) -> None:
    """Containers need forwarding, which is a single switch for all interfaces."""
    inner = host.docker("run", "--rm", "busybox", "nc", "-w", "2", BEHIND, "80", stdin=b"")

    assert inner.returncode == 0
    assert not host.can_connect(BEHIND, 80)

    host.stop()
    assert not host.can_connect(BEHIND, 80), "the block must outlive the daemon, as forwarding does"

    host.flags = [*host.flags, "--ip-forward-no-drop"]
    host.start()
    assert host.can_connect(BEHIND, 80)


@pytest.mark.parametrize(
    "refusal", ["-P FORWARD DROP", "-A FORWARD -j REJECT"], ids=["policy", "last rule"]
)
def test_firewall_enabled_later_blocks_only_what_its_rules_name(
    host: HostNode, refusal: str
) -> None:
    """`ufw enable` and rules in DOCKER-USER work this way."""
    host.execute(f"iptables {refusal}")
    wait_until(lambda: host.can_connect(HOST, 8080), "the port to be open again")

    host.execute("iptables -I FORWARD -i out -p tcp --dport 80 -j DROP")
    assert not host.can_connect(HOST, 8080)

    host.execute("iptables -D FORWARD -i out -p tcp --dport 80 -j DROP")
    host.execute("iptables -N LATER")
    host.execute("iptables -A LATER -i out -p tcp --dport 80 -j DROP")
    host.execute("iptables -A FORWARD -j LATER")
    if "REJECT" not in refusal:
        wait_until(
            lambda: not host.can_connect(HOST, 8080),
            "the daemon's rules to move after the new rule",
        )

    host.execute("iptables -F")
    host.execute("iptables -X LATER")
    host.execute("iptables -P FORWARD ACCEPT")
