"""Connections to a target with weight 0 are reset, on real kernel parts."""

from __future__ import annotations

import socket
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

import pytest

from api.types.cluster_networks import PortConfig
from api.types.overlay import OverlayService
from engine.overlay.ingress import set_published
from engine.overlay.unweighted import GRACE_CALLS, reset_unweighted
from tests.integration.node.overlay_harness import (
    NET,
    OverlayNode,
    in_namespace,
    member,
    serve_name,
)
from tests.integration.node.test_overlay_mesh import PORT, both, inside, pair

__all__ = ["pair"]

VIRTUAL = both(99)
RATE_LIMIT = Path("/proc/sys/net/ipv4/tcp_invalid_ratelimit")


def set_weights(node: OverlayNode, targets: Mapping[str, int]) -> None:
    port = PortConfig(Protocol="tcp", PublishedPort=PORT, TargetPort=PORT)
    service = OverlayService(
        id="s", names=("s",), addresses=VIRTUAL, ports=(port,), targets=targets
    )
    node.set_services({"s": service})
    node.run(set_published(node.overlay, NET, {"s": service}))


def echo(connection: socket.socket) -> bytes:
    connection.sendall(b"x")
    return connection.recv(100)


def is_reset(connection: socket.socket) -> bool:
    """Wait without sending, as a client does that waits for an answer."""
    try:
        connection.recv(100)
    except (ConnectionResetError, TimeoutError) as error:
        return isinstance(error, ConnectionResetError)
    return False


@pytest.mark.parametrize(("old", "new"), [("t1", "t2"), ("t2", "t1")], ids=["local", "remote"])
def test_balanced_connections_are_reset_after_a_grace_and_direct_ones_stay(pair, old, new) -> None:
    one, other = pair
    one.start("client", *both(3))
    for node in pair:
        node.set_members({"client": member(None if node is one else one, "client", *both(3))})
    client = inside(one, "client")
    balanced = [(client, address) for address in VIRTUAL]
    balanced += [
        (other.netns_path, one.address),
        (other.netns_path, one.address6),
        (one.netns_path, one.address),
    ]
    for place in (client, one.netns_path, other.netns_path):
        # A socket answers one stray SYN in 500 ms, and a repeated handshake may just have sent one.
        in_namespace(place, lambda: RATE_LIMIT.write_text("0"))
    direct = [(client, address) for address in both(int(old[1]))]

    with serve_name(one, "t1", PORT), serve_name(other, "t2", PORT), ExitStack() as stack:

        def connect(place, address, task) -> socket.socket:
            opened = in_namespace(place, lambda: socket.create_connection((address, PORT), 20))
            assert stack.enter_context(opened).recv(100) == task.encode()
            return opened

        set_weights(one, {old: 1, new: 0})
        moved = [connect(*way, old) for way in balanced]
        chosen = [connect(*way, old) for way in direct]
        set_weights(one, {old: 0, new: 1})
        fresh = [connect(*way, new) for way in balanced]
        for _ in range(GRACE_CALLS):
            one.run(reset_unweighted(one.overlay))
        assert {echo(connection) for connection in moved} == {f"{old}:x".encode()}

        one.run(reset_unweighted(one.overlay))

        assert [is_reset(connection) for connection in moved] == [True] * len(moved)
        assert {echo(connection) for connection in chosen} == {f"{old}:x".encode()}
        assert {echo(connection) for connection in fresh} == {f"{new}:x".encode()}
