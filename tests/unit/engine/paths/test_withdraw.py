"""Withdrawn targets leave all load balancing, also while the managers' updates continue."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from engine.networks.ports.flows import FlowKind
from engine.overlay.flows import (
    GRACE_PERIOD_TICKS,
    age_flows,
    delete_unanswered_flows,
    reset_zero_weight_connections,
)
from engine.paths.core.routes import PathKey
from engine.paths.withdraw import TargetWithdrawal
from skep.api.types.networking.overlay import (
    NetworkUpdate,
    OverlayService,
    TargetsChange,
    canary_side_id,
)
from tests.fakes.gateway import FakeTables
from tests.unit.engine.gateway.harness import WEB, Node, member, network
from tests.unit.engine.paths.harness import PORTS, read_published, read_slots

NODE_2 = PathKey("192.0.2.2", is_encrypted=False)
SERVICE = replace(WEB, targets={"t1": 1, "t3": 1})


@pytest.fixture
async def node():
    """Yield a node that knows t1 and t2 on node 2, and t3 and t4 on node 3."""
    new_node = Node()
    new_node.tables = FakeTables("gateway|vip")
    await new_node.boot()
    networks = (
        network(0, replace(SERVICE, addresses=(), ports=PORTS, http=None)),
        network(1, SERVICE),
    )
    updates = [
        replace(
            update,
            members=(
                *update.members,
                member("t3", f"10.0.{number}.13", "n3"),
                member("t4", f"10.0.{number}.14", "n3"),
            ),
        )
        for number, update in enumerate(networks)
    ]
    await new_node.update(*updates, is_complete=True)
    await new_node.start_client()
    yield new_node
    await new_node.daemon.kill()


async def withdraw(node: Node, *paths: PathKey) -> None:
    await TargetWithdrawal(node.env).apply(paths)


async def read_targets(node: Node) -> set[str]:
    """Return the targets' addresses, on which the virtual address, DNS and the gateway agree."""
    entries = node.env.state.find("net1").dns_entries["web"].values()
    in_dns = {entry.ipv4 for entry in entries if "tasks.web" in entry.names}
    assert in_dns == set(await read_slots(node)) == {*node.proxy.routes["web/net1"].tasks.values()}
    return in_dns


async def test_targets_leave_all_load_balancing_and_return(node) -> None:
    await withdraw(node, NODE_2)
    assert (await read_targets(node), read_published(node)) == ({"10.0.1.13"}, {"10.0.0.13 . 81"})

    await withdraw(node)
    assert await read_targets(node) == {"10.0.1.3", "10.0.1.13"}
    assert len(read_published(node)) == 2


async def test_encrypted_path_leaves_plain_networks_alone(node) -> None:
    await withdraw(node, NODE_2._replace(is_encrypted=True))

    assert await read_targets(node) == {"10.0.1.3", "10.0.1.13"}


async def test_updates_of_managers_are_filtered(node) -> None:
    await withdraw(node, NODE_2)
    change = TargetsChange(service_id="web", targets={"t2": 1, "t4": 1})

    await node.change(targets=(change,))
    await node.update(NetworkUpdate(network_id="net0", targets=(change,)))
    assert await read_targets(node) == {"10.0.1.13", "10.0.1.14"}
    assert read_published(node) == {"10.0.0.13 . 81", "10.0.0.14 . 81"}

    await node.change(services=(replace(SERVICE, targets={"t2": 1, "t4": 1}),))
    assert await read_targets(node) == {"10.0.1.14"}


async def test_unreachable_targets_serve_while_there_are_no_others(node) -> None:
    await withdraw(node, NODE_2)

    await node.change(targets=(TargetsChange(service_id="web", removed=("t3",)),))
    assert await read_targets(node) == {"10.0.1.3"}

    await node.change(targets=(TargetsChange(service_id="web", targets={"t4": 1}),))
    assert await read_targets(node) == {"10.0.1.14"}


async def test_canary_keeps_its_share(node) -> None:
    service = replace(SERVICE, targets=dict.fromkeys(("t1", "t2", "t3", "t4"), 1))
    side = OverlayService(id=canary_side_id("web"), names=("web-canary",), targets={"t4": 1})
    await withdraw(node, NODE_2)

    await node.change(services=(service, side))

    assert await read_slots(node) == ["10.0.1.13"] * 3 + ["10.0.1.14"]


@pytest.mark.parametrize("is_whole_service", [False, True])
async def test_new_canary_keeps_its_share_if_its_side_changes_last(node, is_whole_service) -> None:
    side = OverlayService(id=canary_side_id("web"), names=("web-canary",), targets={"t2": 1})
    service = replace(SERVICE, targets=dict.fromkeys(("t1", "t2", "t3"), 1))
    await node.change(members=(member("t1", "10.0.1.3", "n3"),))  # only t2 is unreachable
    await withdraw(node, NODE_2)
    await node.change(services=(service, side))
    added = TargetsChange(service_id="web", targets={"t4": 1})
    added_to_side = replace(added, service_id=side.id)

    if is_whole_service:
        whole = replace(service, targets=added.apply_to(service.targets))
        await node.change(services=(whole,), targets=(added_to_side,))
    else:
        await node.change(targets=(added, added_to_side))

    assert await read_slots(node) == ["10.0.1.13", "10.0.1.14", "10.0.1.14", "10.0.1.3"]


async def test_only_datagrams_and_unanswered_connections_are_moved(node) -> None:
    await withdraw(node, NODE_2)
    for _ in range(GRACE_PERIOD_TICKS + 1):
        await delete_unanswered_flows(node.env)
        await age_flows(node.env)
        await reset_zero_weight_connections(node.env)

    moved = FlowKind.DATAGRAMS | FlowKind.UNANSWERED
    deleted = {(target, kinds) for _, target, _, kinds in node.env.flows.deleted}
    assert (deleted, node.env.flows.resets) == ({("10.0.0.3", moved), ("10.0.1.3", moved)}, [])


async def test_giving_up_connections_does_not_recreate_a_removed_network(node) -> None:
    await withdraw(node, NODE_2)
    node.env.state.forget("net1")

    await TargetWithdrawal(node.env).reset_stuck_connections([NODE_2])

    assert node.env.state.find("net1") is None
