"""Adding and removing overlay networks on a node."""

from __future__ import annotations

import asyncio

from msgspec.structs import replace

from engine.containers.endpoints import key_by_network_name
from engine.networks.close_sandbox import close_sandbox
from engine.networks.open_sandbox import open_sandbox
from engine.networks.sandbox import SandboxRequest
from engine.overlay.networks import put_overlay, remove_overlay
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings
from tests.fakes.cluster import SHOP
from tests.fakes.node import Daemon, Machine


async def test_network_dropped_while_last_container_closes_leaves_no_namespace() -> None:
    daemon = Daemon(Machine())
    await daemon.boot()
    env = daemon.env.networks
    daemon.overlay.state.preallocated_ids.add("box")
    await put_overlay(daemon.overlay, SHOP)
    settings = EndpointSettings(IPAMConfig=EndpointIPAMConfig(IPv4Address="10.0.7.2"))
    await open_sandbox(
        env,
        SandboxRequest(
            container_id="box", container_name="box", hostname="box", endpoints={"shop": settings}
        ),
    )
    closing = asyncio.ensure_future(close_sandbox(env, "box"))
    await asyncio.sleep(0)

    assert await daemon.overlay.namespaces.keys() == {"shop"}
    assert await remove_overlay(daemon.overlay, "shop")
    await closing

    assert await daemon.overlay.namespaces.keys() == set()
    await daemon.kill()


async def test_recreated_network_takes_over_the_name() -> None:
    """After `docker stack rm` and `deploy`, old containers stop while new ones start."""
    daemon = Daemon(Machine())
    await daemon.boot()
    env = daemon.env
    old, new = replace(SHOP, id="old"), replace(SHOP, id="new")
    settings = EndpointSettings()
    await put_overlay(daemon.overlay, old)
    assert key_by_network_name(env, "old", {"old": settings}) == {"shop_net": settings}

    await put_overlay(daemon.overlay, new)

    assert key_by_network_name(env, "new", {"new": settings}) == {"shop_net": settings}
    assert key_by_network_name(env, "old", {"old": settings}) == {"old": settings}
    assert env.networks.store.get("shop_net").id == "new"
    assert await remove_overlay(daemon.overlay, "old")
    assert env.networks.store.get("shop_net").id == "new"
    await daemon.kill()
