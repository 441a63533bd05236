"""User-defined bridges on the real kernel."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from api.errors import SkepError
from api.types.networks import IPAM, IPAMConfig, NetworkCreateRequest
from engine.networks.create import create
from engine.networks.inspect import inspect
from engine.networks.open_sandbox import open_sandbox
from engine.networks.remove import NetworkInUse, remove
from engine.networks.subnets import PoolOverlaps
from tests.integration.node.network_harness import NetworkHarness, create_harness, request, run


@pytest.fixture
async def harness() -> AsyncIterator[NetworkHarness]:
    """Lend a bed."""
    made = await create_harness()
    try:
        yield made
    finally:
        await made.destroy()


def wanted(
    name: str, *subnets: str, ipv6: bool = False, bridge: str | None = None
) -> NetworkCreateRequest:
    """Ask for a network with these subnets, its bridge by this name."""
    pools = IPAM(Config=[IPAMConfig(Subnet=each) for each in subnets])
    options = None if bridge is None else {"com.docker.network.bridge.name": bridge}
    return NetworkCreateRequest(Name=name, IPAM=pools, EnableIPv6=ipv6, Options=options)


def pings(namespace: str, address: str) -> bool:
    """Tell whether an address answers."""
    done = run("nsenter", f"--net={namespace}", "busybox", "ping", "-c1", "-W1", address)
    return done.returncode == 0


async def test_a_dual_stack_network_carries_both_families(harness: NetworkHarness) -> None:
    """And a container on two networks has an interface on each."""
    await create(harness.env, wanted("dual", "10.214.1.0/24", "fd00:d214::/64", ipv6=True))

    one = await open_sandbox(harness.env, request("a1", bridge="", dual=""))
    two = await open_sandbox(harness.env, request("a2", dual=""))

    endpoint = one.endpoints["dual"]
    assert pings(two.netns_path, endpoint.IPAddress)
    assert pings(two.netns_path, endpoint.GlobalIPv6Address)
    shown = await inspect(harness.env, "dual")
    assert set(shown.Containers or ()) == {"a1", "a2"}


async def test_networks_are_isolated_from_one_another(harness: NetworkHarness) -> None:
    """What is not published is not reached from another bridge."""
    await create(harness.env, wanted("other", "10.214.2.0/24"))

    one = await open_sandbox(harness.env, request("a1"))
    two = await open_sandbox(harness.env, request("a2", other=""))

    assert not pings(two.netns_path, one.endpoints["bridge"].IPAddress)


async def test_a_network_in_use_is_kept_and_a_free_one_goes_without_a_trace(
    harness: NetworkHarness,
) -> None:
    """Bridge, table elements and name."""
    before = run("nft", "list", "table", "inet", harness.settings.firewall_table).stdout
    await create(harness.env, wanted("mine", "10.214.3.0/24"))
    await open_sandbox(harness.env, request("a1", mine=""))
    bridge = harness.env.store.get("mine").bridge

    with pytest.raises(NetworkInUse):
        await remove(harness.env, "mine")
    await harness.restart([])
    await remove(harness.env, "mine")

    assert run("ip", "link", "show", bridge).returncode != 0
    assert before == run("nft", "list", "table", "inet", harness.settings.firewall_table).stdout


async def test_overlapping_subnets_are_refused(harness: NetworkHarness) -> None:
    """With Docker's words, and nothing is left."""
    await create(harness.env, wanted("mine", "10.214.4.0/24"))

    with pytest.raises(PoolOverlaps):
        await create(harness.env, wanted("yours", "10.214.0.0/16"))

    assert harness.env.store.find("yours") is None


@pytest.mark.parametrize("part", ["firewall", "records"])
async def test_a_failed_creation_leaves_nothing(harness: NetworkHarness, part: str) -> None:
    """Neither bridge nor record."""
    bridge = f"{harness.settings.bridge}x"
    if part == "firewall":
        run("nft", "delete", "table", "inet", harness.settings.firewall_table)
    else:
        harness.records.is_failing = True

    with pytest.raises(SkepError):
        await create(harness.env, wanted("mine", "10.214.5.0/24", bridge=bridge))

    harness.records.is_failing = False
    assert harness.env.store.find("mine") is None
    assert run("ip", "link", "show", bridge).returncode != 0
