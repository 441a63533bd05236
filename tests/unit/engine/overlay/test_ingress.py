"""The node's ingress sandbox, with IPv4 and, if the kernel has it, IPv6."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from engine.networks.dns_names import GWBRIDGE
from engine.networks.sandbox import INGRESS_SANDBOX
from engine.overlay.env import OverlayEnv
from engine.overlay.ingress import compute_published_targets, open_ingress, set_published_services
from engine.overlay.networks import put_overlay, set_members
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.networking.gateway import HttpRoute
from skep.api.types.networking.http_options import HttpOptions
from skep.api.types.networking.overlay import Member, OverlayService
from tests.fakes.node import Daemon, Machine
from tests.fakes.overlay import overlay_network

OWN = ("10.0.0.2", "fd00::2")


@pytest.fixture
async def env() -> AsyncIterator[OverlayEnv]:
    """Yield the env of a daemon that knows the ingress network, with a task elsewhere."""
    daemon = Daemon(Machine())
    await daemon.boot()
    overlay = daemon.overlay
    await put_overlay(
        overlay,
        overlay_network(
            "mesh",
            "ingress",
            ("10.0.0.0/24", 4097),
            ("fd00::/64", 4098),
            is_ingress=True,
            ipv6=True,
        ),
    )
    task = Member(id="t", addresses=("10.0.0.3", "fd00::3"), node_id="n2", node_address="192.0.2.2")
    await set_members(overlay, "mesh", {"t": task}, replace_all=True)
    yield overlay
    await daemon.kill()


def host_targets(env: OverlayEnv, route: HttpRoute | None = None) -> list[str]:
    """Return the host's targets for a published port whose tasks are all on other nodes."""
    service = OverlayService(
        id="s",
        names=("s",),
        ports=(PortConfig(Protocol="tcp", PublishedPort=8080, TargetPort=80),),
        targets={"t": 1},
        http=route,
    )
    on_host, _ = compute_published_targets(env, env.networks.store.get("mesh"), [service])
    return sorted(on_host["tcp", 8080])


async def test_published_port_targets_the_sandbox_in_both_families(env: OverlayEnv) -> None:
    await open_ingress(env, "mesh", OWN)

    sandbox = env.networks.store.sandbox(INGRESS_SANDBOX)
    assert sandbox is not None
    assert sandbox.endpoints[0].settings.GlobalIPv6Address == OWN[1]
    assert [target.count(":") > 1 for target in host_targets(env)] == [False, True]


async def test_kernel_without_ipv6_publishes_on_ipv4(
    env: OverlayEnv, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The managers assign addresses of both families to every node."""
    monkeypatch.setattr(env.networks.links, "has_ipv6", lambda: False)

    await open_ingress(env, "mesh", OWN)

    sandbox = env.networks.store.sandbox(INGRESS_SANDBOX)
    assert sandbox is not None
    assert {endpoint.settings.GlobalIPv6Address for endpoint in sandbox.endpoints} == {""}
    assert not env.networks.store.get(GWBRIDGE).ipv6
    assert [target.count(":") for target in host_targets(env)] == [0]


async def test_local_only_service_has_no_remote_targets(env: OverlayEnv) -> None:
    """The health port reports zero local tasks."""
    await open_ingress(env, "mesh", OWN)
    service = OverlayService(
        id="s",
        names=("web",),
        ports=(PortConfig(Protocol="tcp", PublishedPort=8080, TargetPort=80),),
        targets={"t": 1},
        is_local_only=True,
        health_port=90,
    )

    await set_published_services(env, "mesh", {"s": service}, replace_all=True)

    assert [
        dict(targets["tcp", 8080])
        for targets in compute_published_targets(env, env.networks.store.get("mesh"), [service])
    ] == [{}, {}]
    assert env.health.counts == {90: ("web", 0)}


async def test_guarded_port_is_never_balanced_by_connection(env: OverlayEnv) -> None:
    await open_ingress(env, "mesh", OWN)

    assert host_targets(env, HttpRoute(port=80, options=HttpOptions(max_body_bytes=1))) != []
    assert host_targets(env, HttpRoute(port=80, options=HttpOptions(allowed_subnets=()))) == []
