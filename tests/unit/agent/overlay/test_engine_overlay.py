"""The ingress network is replaced while the node still knows the former one."""

from agent.overlay.engine_overlay import EngineOverlay
from engine.networks.sandbox import INGRESS_SANDBOX
from engine.overlay.ingress import open_ingress
from engine.overlay.networks import put_overlay
from tests.fakes.node import Daemon, Machine
from tests.fakes.overlay import overlay_network


async def test_ingress_sandbox_is_removed_only_with_its_own_network():
    daemon = Daemon(Machine())
    await daemon.boot()
    env, plane = daemon.overlay, EngineOverlay(daemon.overlay)
    for number, name in enumerate(("old", "new")):
        subnet = f"10.0.{number}.0/24", 4097 + number
        await put_overlay(env, overlay_network(name, name, subnet, is_ingress=True))
        await open_ingress(env, name, [f"10.0.{number}.2"])

    assert await plane.drop("old")
    assert env.networks.store.sandbox(INGRESS_SANDBOX) is not None

    assert await plane.drop("new")
    assert env.networks.store.sandbox(INGRESS_SANDBOX) is None
    await daemon.kill()
