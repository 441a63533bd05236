"""Names on a node outside a swarm, while its daemon restarts."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.dns_client import (
    build_query,
    query_resolver,
    resolve_addresses,
    run_upstream_server,
)
from tests.integration.node.network_harness import run
from tests.integration.node.node import Node
from tests.integration.node.standby import find_standby
from tests.support.waiting import wait_until


@pytest.fixture
def node() -> Iterator[Node]:
    with with_busybox(new_node()) as node:
        node.docker("network", "create", "app")
        yield node


def start_container(node: Node, name: str, *flags: str) -> tuple[str, str]:
    """Return the namespace and the address of a new container."""
    node.docker("run", "-d", "--name", name, "--network", "app", *flags, "busybox", "sleep", "1d")
    settings = node.inspect(name)["NetworkSettings"]
    return settings["SandboxKey"], settings["Networks"]["app"]["IPAddress"]


def test_standby_runs_only_between_a_stop_and_the_next_start(node: Node) -> None:
    with run_upstream_server() as upstream:
        namespace, address = start_container(node, "db", "--dns", upstream.address)
        assert find_standby(node) == []

        node.stop()

        assert resolve_addresses(namespace, "db") == [address]
        assert resolve_addresses(namespace, "example.test") == ["192.0.2.1"]
        assert query_resolver(namespace, build_query("db"), tcp=True)[0][3] & 0xF == 0

    node.start()
    wait_until(lambda: not find_standby(node) + find_standby(node, "standby-server"), "no standby")
    _, address = start_container(node, "cache")
    assert resolve_addresses(namespace, "cache") == [address]
    assert list((node.root / "exec").glob("standby*")) == []


def test_standby_ends_with_its_last_namespace(node: Node) -> None:
    namespace, address = start_container(node, "db")
    node.stop()
    assert resolve_addresses(namespace, "db") == [address]

    run("umount", namespace)

    wait_until(lambda: not find_standby(node) + find_standby(node, "standby-server"), "no standby")
