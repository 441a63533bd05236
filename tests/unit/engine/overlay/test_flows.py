"""When conntrack flows to retired and removed targets are deleted."""

from __future__ import annotations

from typing import cast

from engine.networks.ports.flows import FlowKind
from engine.overlay.env import OverlayEnv
from engine.overlay.flows import age_flows, delete_unanswered_flows, retire_published_targets
from engine.overlay.networks import set_members, set_services
from skep.api.types.networking.overlay import Member, OverlayService
from tests.fakes.overlay import FakeFlows
from tests.unit.engine.overlay.harness import BOX, env

__all__ = ["env"]

HOST = "/proc/thread-self/ns/net"


async def set_service_targets(env: OverlayEnv, *names: str) -> None:
    """Make these tasks the service's targets."""
    service = OverlayService(
        id="web", names=("web",), addresses=("10.0.7.100",), targets=dict.fromkeys(names, 1)
    )
    await set_services(env, "shop", {"web": service})


def deleted(env: OverlayEnv) -> list[tuple[str, str, int, FlowKind]]:
    """Return the requested deletions: (namespace, target, port, kinds)."""
    return cast("FakeFlows", env.flows).deleted


async def test_flows_to_retired_target_are_deleted_after_a_grace_period(env: OverlayEnv) -> None:
    """The task may be on a lost node, so that its exit is never reported."""
    await set_service_targets(env, "t1", "t2")

    await set_service_targets(env, "t1")
    await age_flows(env)
    early = [*deleted(env)]
    await age_flows(env)

    assert early == []
    assert deleted(env) == [(BOX, "10.0.7.4", 0, FlowKind.DATAGRAMS | FlowKind.STUCK)]


async def test_reinstated_target_keeps_its_flows(env: OverlayEnv) -> None:
    """For example, a task that was briefly unhealthy."""
    await set_service_targets(env, "t1", "t2")

    await set_service_targets(env, "t1")
    await age_flows(env)
    await set_service_targets(env, "t1", "t2")
    await age_flows(env)

    assert deleted(env) == []


async def test_host_flows_to_removed_container_are_deleted_immediately(env: OverlayEnv) -> None:
    """Its bridge address may be reused soon. Existing containers get a grace period."""
    before = {"172.18.0.9 . 53", "10.0.7.2 . 53"}

    for protocol in ("tcp", "udp"):
        await retire_published_targets(env, (protocol, 53), before, set())
    for _ in range(2):
        await age_flows(env)

    assert deleted(env) == [
        (HOST, "172.18.0.9", 0, FlowKind.STREAMS),
        (HOST, "172.18.0.9", 0, FlowKind.DATAGRAMS),
        (HOST, "10.0.7.2", 53, FlowKind.DATAGRAMS),
    ]


async def test_stuck_streams_to_retired_target_are_checked_early_and_repeatedly(
    env: OverlayEnv,
) -> None:
    """Streams that get replies keep their task's grace period."""
    await set_service_targets(env, "t1", "t2")
    await set_service_targets(env, "t1")

    await delete_unanswered_flows(env)
    for _ in range(4):
        await age_flows(env)
    await delete_unanswered_flows(env)

    stuck = (BOX, "10.0.7.4", 0, FlowKind.STUCK)
    assert [stuck, (*stuck[:3], FlowKind.DATAGRAMS | FlowKind.STUCK), stuck, stuck] == deleted(env)


async def test_all_flows_to_removed_task_are_deleted_twice(env: OverlayEnv) -> None:
    """First in namespaces that are sending, later in all namespaces."""
    await set_service_targets(env, "t1", "t2")
    await set_service_targets(env, "t1")

    await set_members(env, "shop", {"t2": None})
    for _ in range(3):
        await age_flows(env)
    await delete_unanswered_flows(env)

    assert deleted(env) == [(BOX, "10.0.7.4", 0, FlowKind.ALL)] * 2


async def test_flows_to_reused_address_are_kept(env: OverlayEnv) -> None:
    """They belong to the new task."""
    await set_members(env, "shop", {"t2": None})
    early = [*deleted(env)]

    new_task = Member(
        id="t3", names=("t3",), addresses=("10.0.7.4",), node_id="n2", node_address="192.0.2.2"
    )
    await set_members(env, "shop", {"t3": new_task})
    for _ in range(2):
        await age_flows(env)

    assert early == deleted(env)
