"""When connections to targets with weight 0 are reset."""

from __future__ import annotations

import pytest

from engine.overlay.flows import GRACE_PERIOD_TICKS, reset_zero_weight_connections
from engine.overlay.networks import set_services, set_targets
from skep.api.types.networking.gateway import HttpRoute, Split
from skep.api.types.networking.overlay import OverlayService, TargetsChange
from tests.unit.engine.overlay.harness import BOX, env

__all__ = ["env"]


async def set_weights(env, drain_s=0, **targets):
    service = OverlayService(
        id="web", names=("web",), addresses=("10.0.7.100",), targets=targets, drain_s=drain_s
    )
    await set_services(env, "shop", {"web": service})


async def resets_after(env, calls):
    for _ in range(calls):
        await reset_zero_weight_connections(env)
    return env.flows.resets


async def test_connections_are_reset_once_after_the_grace(env):
    await set_weights(env, t1=1, t2=1)
    await set_targets(env, "shop", [TargetsChange(service_id="web", targets={"t2": 0})])
    assert await resets_after(env, GRACE_PERIOD_TICKS) == []

    await set_weights(env, t1=2, t2=0)

    assert await resets_after(env, 1) == [(BOX, "10.0.7.4")]
    assert await resets_after(env, 3 * GRACE_PERIOD_TICKS) == [(BOX, "10.0.7.4")]


async def test_old_tasks_keep_their_connections_for_the_drain_time(env):
    await set_weights(env, t1=0, t2=1)
    await set_weights(env, drain_s=30, t1=1, t2=0)

    assert await resets_after(env, 30) == []
    assert await resets_after(env, 1) == [(BOX, "10.0.7.4")]


async def test_rollback_during_the_drain_time_resets_the_new_tasks_after_the_short_grace(env):
    await set_weights(env, drain_s=30, t1=0, t2=1)
    await resets_after(env, 10)

    await set_weights(env, t1=1, t2=0)

    assert await resets_after(env, GRACE_PERIOD_TICKS + 1) == [(BOX, "10.0.7.4")]
    assert await resets_after(env, 30) == [(BOX, "10.0.7.4")]


async def test_canary_without_a_weight_joins_its_route_but_not_dns(env):
    route = HttpRoute(port=80, split=Split(period="2", share=0))
    service = OverlayService(
        id="web", names=("web",), addresses=("10.0.7.100",), targets={"t1": 1}, http=route
    )
    await set_services(env, "shop", {"web": service})
    state = env.state.find(env.store.get("shop").id)
    dns_entries = dict(state.dns_entries["web"])

    change = TargetsChange(service_id="web", targets={"t2": 0}, canaries=("t2",))
    await set_targets(env, "shop", [change])

    service = state.get_usable_service("web")
    assert (service.targets, service.http.split.canaries) == ({"t1": 1, "t2": 0}, ("t2",))
    assert state.dns_entries["web"] == dns_entries


@pytest.mark.parametrize("targets", [{"t1": 1, "t2": 1}, {"t1": 1}], ids=["returns", "stops"])
async def test_connections_stay_if_the_target_gets_a_weight_or_leaves_in_the_grace(env, targets):
    await set_weights(env, t1=1, t2=0)
    await resets_after(env, 2)

    await set_weights(env, **targets)

    assert await resets_after(env, 2 * GRACE_PERIOD_TICKS) == []
