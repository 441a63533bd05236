"""Connections through VIPs and published ports whose task has died, on the real kernel.

A task that dies silently is simulated by dropping all its input, so it sends no replies or resets.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing

import pytest

from engine.networks.sandbox import INGRESS_SANDBOX
from engine.overlay.adapters.conntrack import Conntrack
from engine.overlay.flows import delete_unanswered_flows
from engine.overlay.ingress import close_ingress, open_ingress, set_published_services
from engine.overlay.networks import put_overlay
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.networking.overlay import OverlayService
from tests.integration.cluster.lan import run
from tests.integration.node.overlay_flows import (
    PORT,
    has_flow_to,
    netns_of,
    start_connect,
    try_receive,
)
from tests.integration.node.overlay_harness import (
    NET,
    OverlayNode,
    member,
    network,
    overlay_nodes,
    serve_name,
)
from tests.support.waiting import wait_until

VIP = "10.0.7.100"
ADDRESSES = {"c": "10.0.7.2", "t1": "10.0.7.3", "t2": "10.0.7.4", "n1": "10.0.7.12"}
DROP_ALL_INPUT = (
    "table inet silent { chain in { type filter hook input priority 0; policy drop; }; }"
)


@pytest.fixture
def pair() -> Iterator[list[OverlayNode]]:
    """Yield two nodes with the ingress network: c and the task t1 on the first, t2 on the other."""
    with overlay_nodes(2) as nodes:
        node1, node2 = nodes
        for node, names in ((node1, ("c", "t1")), (node2, ("t2",))):
            record = network(node.address, internal=False, is_ingress=True)
            node.run(put_overlay(node.overlay, record))
            for name in names:
                node.start(name, ADDRESSES[name])
            node.set_members(
                {
                    name: member(at if at is not node else None, name, ADDRESSES[name])
                    for name, at in (("c", node1), ("t1", node1), ("t2", node2), ("n1", node1))
                },
                replace_all=True,
            )
        node1.run(open_ingress(node1.overlay, NET, [ADDRESSES["n1"]]))
        set_targets(node1, "t2")
        yield nodes
        node1.run(close_ingress(node1.overlay))


def set_targets(node: OverlayNode, *names: str) -> None:
    """Point the service's VIP and published port at these tasks."""
    targets = dict.fromkeys(names, 1)
    node.set_services(
        {"s": OverlayService(id="s", names=("s",), addresses=(VIP,), targets=targets)}
    )
    published = OverlayService(
        id="s",
        names=("s",),
        ports=(PortConfig(Protocol="tcp", PublishedPort=PORT, TargetPort=PORT),),
        targets=targets,
    )
    node.run(set_published_services(node.overlay, NET, {"s": published}))


def silence(node: OverlayNode, name: str) -> None:
    """Make a task drop all incoming packets."""
    netns_path = node.env.links.namespace_path(name)
    run("nsenter", f"--net={netns_path}", "nft", DROP_ALL_INPUT)


def is_reset(client: socket.socket) -> bool:
    """Return whether the connection was reset."""
    try:
        try_receive(client)
    except ConnectionResetError:
        return True
    return False


def after_flow_cleanup(node: OverlayNode, condition: Callable[[], bool]) -> Callable[[], bool]:
    """Wrap a condition so that the flow cleanup, which nodes run every second, runs first."""

    def check() -> bool:
        node.run(delete_unanswered_flows(node.overlay))
        return condition()

    return check


def test_pending_connections_fail_over_from_a_silent_task(pair: list[OverlayNode]) -> None:
    """Conntrack would otherwise send every retransmitted SYN to the same task."""
    node1, node2 = pair
    clients = (netns_of(node1, "c"), VIP), (node2.netns_path, node1.address)
    with serve_name(node1, "t1"), ExitStack() as stack:
        silence(node2, "t2")
        connections = [stack.enter_context(start_connect(*route)) for route in clients]
        for netns_path in (netns_of(node1, "c"), netns_of(node1, INGRESS_SANDBOX)):
            wait_until(lambda at=netns_path: has_flow_to(at, ADDRESSES["t2"]), "the first packet")  # type: ignore[misc] # bound

        set_targets(node1, "t1")

        for client in connections:
            wait_until(
                after_flow_cleanup(
                    node1, lambda connection=client: try_receive(connection) == b"t1"
                ),
                "the remaining task to respond",
            )


def test_deleting_a_flow_spares_a_new_flow_from_the_same_port(pair: list[OverlayNode]) -> None:
    """A busy client reuses its port between the listing of a flow and its deletion."""
    node1, _ = pair
    with (
        node1.inside("c", lambda: socket.socket(type=socket.SOCK_DGRAM)) as client,
        closing(node1.inside("c", Conntrack)) as table,
    ):
        client.sendto(b"old", (VIP, PORT))
        (old_flow,) = table.list_flows([ADDRESSES["t2"]], protocol=socket.IPPROTO_UDP)
        table.delete(old_flow)
        set_targets(node1, "t1")
        client.sendto(b"new", (VIP, PORT))

        table.delete(old_flow)

        assert has_flow_to(netns_of(node1, "c"), ADDRESSES["t1"])


def test_established_connection_to_a_dead_task_is_reset(
    pair: list[OverlayNode],
) -> None:
    """The client would wait 15 minutes. A draining task that still responds is left alone."""
    node1, node2 = pair
    clients = (netns_of(node1, "c"), VIP), (node2.netns_path, node1.address)
    with serve_name(node1, "t1"), ExitStack() as stack:
        listener = stack.enter_context(node2.inside("t2", lambda: socket.create_server(("", PORT))))
        # A socket that waits for the ACK of its FIN would keep the namespace alive.
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        connections = [stack.enter_context(start_connect(*route)) for route in clients]
        accepted = [stack.enter_context(listener.accept()[0]) for _ in connections]
        set_targets(node1, "t1")
        for client in connections:
            client.send(b"?")
        for task in accepted:
            assert task.recv(100) == b"?"
            task.send(b"still here")
        for client in connections:
            wait_until(
                after_flow_cleanup(
                    node1, lambda connection=client: try_receive(connection) == b"still here"
                ),
                "the answer",
            )

        silence(node2, "t2")
        for client in connections:
            client.send(b"!")
        node1.set_members({"t2": None})

        for client in connections:
            wait_until(
                after_flow_cleanup(node1, lambda connection=client: is_reset(connection)),
                "the refusal",
            )
