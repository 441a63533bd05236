"""The overlay doctor reports every drift from the desired state, and nothing on a healthy node."""

from __future__ import annotations

import asyncio
from itertools import count

from engine.networks.core.link_names import mac_from_ipv4
from engine.overlay.doctor import diagnose
from engine.overlay.networks import set_services
from skep.api.types.networking.overlay import OverlayService
from tests.integration.cluster.lan import run
from tests.integration.node.overlay_flows import pair
from tests.integration.node.overlay_harness import (
    NET,
    OverlayNode,
    exchange_members,
    fetch_name,
    member,
    serve_name,
)

__all__ = ["pair"]


def test_doctor_reports_external_changes(pair: list[OverlayNode]) -> None:
    """Each difference is one line, and a healthy node has none."""
    node1, node2 = pair
    exchange_members(node1, node2)
    service = OverlayService(id="web", names=("web",), addresses=("10.0.7.100",), targets={"b": 1})
    node1.set_services({"web": service}, replace_all=True)
    healthy = node1.run(diagnose(node1.overlay))

    node1.run_in_overlay("bridge", "fdb", "del", mac_from_ipv4("10.0.7.3"), "dev", "vx4097", "self")
    node1.run_in_overlay(
        "ip", "neigh", "add", "10.0.7.9", "lladdr", mac_from_ipv4("10.0.7.9"), "dev", "vx4097"
    )
    path = node1.env.links.namespace_path("a")
    run("nsenter", f"--net={path}", "nft", "flush", "map", "inet", "skep-vip", "slots4")
    node1.run_on_host("nft", "flush", "set", "inet", "skep-tunnels", "senders4")
    node1.start("c", "10.0.7.4")
    sandbox = next(
        record
        for record in node1.env.store.list_attached_sandboxes(NET)
        if record.container_id == "c"
    )
    node1.run_in_overlay("ip", "link", "del", sandbox.endpoints[0].link)
    run(
        "nsenter", f"--net={node1.env.links.namespace_path('c')}", "nft", "delete table ip skep-dns"
    )
    problems = node1.run(diagnose(node1.overlay))

    assert healthy == []
    assert problems == [
        "network web_net: the link of container c is missing",
        f"network web_net: forwarding of {mac_from_ipv4('10.0.7.3')} on VNI 4097 should point to "
        f"{node2.address}",
        "network web_net: unexpected neighbour 10.0.7.9 on VNI 4097",
        f"permitted tunnel senders: senders4 4789 . 4097 . {node2.address} is missing",
        "container a: 10.0.7.100 forwards to no target, should forward to 10.0.7.3 (1)",
        "container c: the resolver does not answer over UDP",
        "container c: the resolver does not answer over TCP",
    ]
    node1.restart(["a", "c"])
    exchange_members(node1, node2)
    with serve_name(node2, "b"):
        node2.set_members({"c": member(node1, "c", "10.0.7.4")})
        assert fetch_name(node1, "c", "10.0.7.3") == "b"


def test_doctor_reports_only_the_missing_update_after_a_restart(pair: list[OverlayNode]) -> None:
    """The kernel state keeps serving after a start, and must not be reported as drift."""
    node1, node2 = pair
    exchange_members(node1, node2)
    service = OverlayService(id="web", names=("web",), addresses=("10.0.7.100",), targets={"b": 1})
    node1.set_services({"web": service}, replace_all=True)

    node1.restart(["a"])

    reason = "no update from the managers since the daemon started"
    assert node1.run(diagnose(node1.overlay)) == [f"network web_net: {reason}"]


def test_doctor_queries_the_resolver_like_a_container(pair: list[OverlayNode]) -> None:
    """Closed sockets cannot be detected from the rules."""
    node1, node2 = pair
    exchange_members(node1, node2)

    async def close() -> None:
        node1.env.name_servers.close("a")

    node1.run(close())

    assert node1.run(diagnose(node1.overlay)) == [
        f"container a: the resolver does not answer over {protocol}" for protocol in ("UDP", "TCP")
    ]


def test_doctor_ignores_changes_in_progress(pair: list[OverlayNode]) -> None:
    """Services are added and removed while it runs."""
    node1, node2 = pair
    exchange_members(node1, node2)

    assert node1.run(_examine_during_churn(node1)) == []


async def _examine_during_churn(node: OverlayNode) -> list[str]:
    async def churn() -> None:
        for number in count():
            address = f"10.0.7.{100 + number % 100}"
            service = OverlayService(
                id=f"s{number}", names=(f"s{number}",), addresses=(address,), targets={"b": 1}
            )
            removed = f"s{number - 3}"
            await set_services(node.overlay, NET, {f"s{number}": service, removed: None})

    churn_task = asyncio.ensure_future(churn())
    try:
        return [line for _ in range(20) for line in await diagnose(node.overlay)]
    finally:
        churn_task.cancel()
