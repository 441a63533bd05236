"""Connections to a target with weight 0 are reset, on the real kernel."""

from __future__ import annotations

import socket
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

import pytest

from engine.overlay.flows import GRACE_PERIOD_TICKS, reset_zero_weight_connections
from engine.overlay.ingress import set_published_services
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.networking.overlay import OverlayService
from tests.integration.node.overlay_harness import (
    NET,
    OverlayNode,
    in_namespace,
    member,
    serve_name,
)
from tests.integration.node.routing_mesh import PORT, addresses_of, netns_of, pair

__all__ = ["pair"]

VIRTUAL = addresses_of(99)
RATE_LIMIT = Path("/proc/sys/net/ipv4/tcp_invalid_ratelimit")


def set_weights(node: OverlayNode, targets: Mapping[str, int]) -> None:
    port = PortConfig(Protocol="tcp", PublishedPort=PORT, TargetPort=PORT)
    service = OverlayService(
        id="s", names=("s",), addresses=VIRTUAL, ports=(port,), targets=targets
    )
    node.set_services({"s": service})
    node.run(set_published_services(node.overlay, NET, {"s": service}))


def echo(connection: socket.socket) -> bytes:
    connection.sendall(b"x")
    return connection.recv(100)


def is_reset(connection: socket.socket) -> bool:
    """Wait for a reset without sending, like a client that awaits a response."""
    try:
        connection.recv(100)
    except (ConnectionResetError, TimeoutError) as error:
        return isinstance(error, ConnectionResetError)
    return False


@pytest.mark.parametrize(("old", "new"), [("t1", "t2"), ("t2", "t1")], ids=["local", "remote"])
def test_balanced_connections_are_reset_after_a_grace_period_and_direct_ones_stay(
    pair, old, new
) -> None:
    node1, node2 = pair
    node1.start("client", *addresses_of(3))
    for node in pair:
        node.set_members(
            {"client": member(None if node is node1 else node1, "client", *addresses_of(3))}
        )
    client = netns_of(node1, "client")
    balanced = [(client, address) for address in VIRTUAL]
    balanced += [
        (node2.netns_path, node1.address),
        (node2.netns_path, node1.address6),
        (node1.netns_path, node1.address),
    ]
    for netns_path in (client, node1.netns_path, node2.netns_path):
        # A socket answers one stray SYN in 500 ms, and a repeated handshake may just have sent one.
        in_namespace(netns_path, lambda: RATE_LIMIT.write_text("0"))
    direct = [(client, address) for address in addresses_of(int(old[1]))]

    with serve_name(node1, "t1", PORT), serve_name(node2, "t2", PORT), ExitStack() as stack:

        def connect(netns_path, address, task) -> socket.socket:
            opened = in_namespace(netns_path, lambda: socket.create_connection((address, PORT), 20))
            assert stack.enter_context(opened).recv(100) == task.encode()
            return opened

        set_weights(node1, {old: 1, new: 0})
        balanced_connections = [connect(*route, old) for route in balanced]
        direct_connections = [connect(*route, old) for route in direct]
        set_weights(node1, {old: 0, new: 1})
        fresh = [connect(*route, new) for route in balanced]
        for _ in range(GRACE_PERIOD_TICKS):
            node1.run(reset_zero_weight_connections(node1.overlay))
        assert {echo(connection) for connection in balanced_connections} == {f"{old}:x".encode()}

        node1.run(reset_zero_weight_connections(node1.overlay))

        assert [is_reset(connection) for connection in balanced_connections] == [True] * len(
            balanced_connections
        )
        assert {echo(connection) for connection in direct_connections} == {f"{old}:x".encode()}
        assert {echo(connection) for connection in fresh} == {f"{new}:x".encode()}
