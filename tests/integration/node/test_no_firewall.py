"""`iptables: false`: the firewall is its owner's, and published ports answer all the same."""

from __future__ import annotations

from tests.integration.node.network_harness import run
from tests.integration.node.node import wait_until
from tests.integration.node.test_host_firewall import HOST, HostNode, host

__all__ = ["host"]

_DROPPING = (
    "add table ip mine; add chain ip mine f { type filter hook forward priority 0; policy drop; }"
)


def _ruleset(node: HostNode) -> str:
    return run(*node.inside("host"), "nft", "list", "ruleset").stdout


def _restart(node: HostNode, *flags: str) -> None:
    node.stop()
    node.flags = flags
    node.start()


def test_switched_off_it_leaves_no_rule(host: HostNode) -> None:
    """Rules of the daemon before go, containers go on, and those of others are not touched."""
    assert 0 == run(*host.inside("host"), "nft", _DROPPING).returncode
    wait_until(lambda: "accept" in _ruleset(host).partition("table ip mine")[2], "our accept rules")

    _restart(host, "--iptables=false", "--ip6tables=false")

    assert "table ip mine" in _ruleset(host)
    assert not {"skep", "accept"} & {*_ruleset(host).replace("-", " ").split()}
    wait_until(lambda: host.is_reached(HOST, 8080), "the published port")
    host.docker("run", "-d", "--name", "near", "-p", "127.0.0.1:8081:80", "busybox", "httpd", "-f")
    wait_until(lambda: host.is_reached("127.0.0.1", 8081, "host"), "the port on loopback")
    assert not host.is_reached(HOST, 8081)

    _restart(host, "--iptables=false")
    assert "meta nfproto ipv4 accept" in _ruleset(host)
    wait_until(lambda: host.is_reached(HOST, 8080), "the published port")

    _restart(host, "--iptables=false", "--ip6tables=false", "--userland-proxy=false")
    assert not host.is_reached(HOST, 8080)
