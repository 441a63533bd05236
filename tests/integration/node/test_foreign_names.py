"""Existing host bridges, interfaces and nftables tables whose names the daemon is given."""

from __future__ import annotations

import secrets
from collections.abc import Iterator

import pytest

from engine.networks.adapters.nftables import ForeignTable, Nftables
from tests.integration.node.network_harness import run
from tests.integration.node.node import Node

_OPTION = "com.docker.network.bridge.name"
_ADDRESS = "10.250.77.9/24"


@pytest.fixture
def bridge() -> Iterator[str]:
    """Create a host bridge that has an address."""
    name = f"b{secrets.token_hex(3)}"
    run("ip", "link", "add", name, "type", "bridge")
    run("ip", "addr", "add", _ADDRESS, "dev", name)
    run("ip", "link", "set", name, "up")
    yield name
    run("ip", "link", "del", name)


def _addresses(name: str) -> str:
    return run("ip", "-o", "-4", "addr", "show", "dev", name).stdout


def test_existing_bridge_keeps_its_address_and_outlives_the_network(
    killable_daemon: Node, bridge: str
) -> None:
    """The host's own traffic, or another engine's containers, may depend on the bridge."""
    node = killable_daemon
    run("ip", "link", "add", "vethabc1234", "type", "veth", "peer", "name", f"{bridge}p")
    run("ip", "link", "set", "vethabc1234", "master", bridge)

    node.docker("network", "create", "-o", f"{_OPTION}={bridge}", "lan")
    node.docker("run", "--rm", "--network", "lan", "busybox", "ping", "-c1", "10.250.77.9")
    node.kill()
    node.start()
    assert _ADDRESS in _addresses(bridge)
    assert "vethabc1234" in run("ip", "link", "show", "master", bridge).stdout

    node.docker("network", "rm", "lan")
    assert _ADDRESS in _addresses(bridge)
    run("ip", "link", "del", "vethabc1234")


def test_non_bridge_interface_is_refused_and_left_unchanged(daemon: Node, parent: str) -> None:
    run("ip", "addr", "add", _ADDRESS, "dev", parent)

    result = daemon.docker("network", "create", "-o", f"{_OPTION}={parent}", "lan", check=False)

    assert f"the interface {parent} exists and is not a bridge" in result.stderr
    assert _ADDRESS in _addresses(parent)


async def test_foreign_nftables_table_is_not_replaced() -> None:
    """Debian's default configuration has such a table, `inet filter`."""
    table = f"t{secrets.token_hex(3)}"
    run("nft", f"add table inet {table}; add chain inet {table} mine")
    firewall = Nftables(table)

    try:
        with pytest.raises(ForeignTable, match=f"inet {table} is another program's"):
            await firewall.rebuild([], [], [])
        assert "chain mine" in run("nft", "list", "table", "inet", table).stdout
    finally:
        firewall.close()
        run("nft", "delete", "table", "inet", table)
