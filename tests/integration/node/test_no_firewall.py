"""With `iptables: false` the daemon writes no rules, and published ports still work."""

from __future__ import annotations

from tests.integration.node.host_firewall import HOST, HostNode, host
from tests.integration.node.network_harness import run
from tests.support.waiting import wait_until

__all__ = ["host"]

_DROP_ALL_TABLE = (
    "add table ip mine; add chain ip mine f { type filter hook forward priority 0; policy drop; }"
)


def _ruleset(node: HostNode) -> str:
    return run(*node.enter_prefix("host"), "nft", "list", "ruleset").stdout


def _restart(node: HostNode, *flags: str) -> None:
    node.stop()
    node.flags = flags
    node.start()


def test_disabling_iptables_removes_all_rules_of_the_daemon(host: HostNode) -> None:
    """Containers keep running, and the rules of other programs stay untouched."""
    assert run(*host.enter_prefix("host"), "nft", _DROP_ALL_TABLE).returncode == 0
    wait_until(
        lambda: "accept" in _ruleset(host).partition("table ip mine")[2],
        "the daemon's accept rules",
    )

    _restart(host, "--iptables=false", "--ip6tables=false")

    assert "table ip mine" in _ruleset(host)
    assert not {"skep", "accept"} & {*_ruleset(host).replace("-", " ").split()}
    wait_until(lambda: host.can_connect(HOST, 8080), "the published port")
    host.docker("run", "-d", "--name", "near", "-p", "127.0.0.1:8081:80", "busybox", "httpd", "-f")
    wait_until(lambda: host.can_connect("127.0.0.1", 8081, "host"), "the port on loopback")
    assert not host.can_connect(HOST, 8081)

    _restart(host, "--iptables=false")
    assert "meta nfproto ipv4 accept" in _ruleset(host)
    wait_until(lambda: host.can_connect(HOST, 8080), "the published port")

    _restart(host, "--iptables=false", "--ip6tables=false", "--userland-proxy=false")
    assert not host.can_connect(HOST, 8080)
